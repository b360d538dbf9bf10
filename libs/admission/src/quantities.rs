//! The facts about clients and clusters from which the rules derive their times and counts.

use std::time::Duration;

/// The timeout of a client that has not shown a shorter one. Even a client without a timeout should learn of an overload by then.
pub(crate) const CLIENT_TIMEOUT: Duration = Duration::from_secs(1);
/// A client that leaves sooner has its own reasons, such as a hedged request.
pub const CLIENT_TIMEOUT_MIN: Duration = Duration::from_millis(200);
/// The time after which a storage node gives a request up.
pub(crate) const DEADLINE: Duration = Duration::from_secs(5);
/// No failover takes this long.
pub(crate) const FAILOVER: Duration = Duration::from_secs(3);
/// A burst of up to this length causes no refusal.
pub(crate) const BURST: Duration = Duration::from_millis(500);
/// So many clients may each wait for their answer without any refusal. More requests are a *crowd*.
pub(crate) const CROWD: usize = 256;
/// The bytes of requests that a flow runs at once. A slow log writes them in about a tenth of [`CLIENT_TIMEOUT`].
pub(crate) const RUNNING_BYTES_MAX: usize = 4 << 20;
