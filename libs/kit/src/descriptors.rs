//! The limit of open files, and how a process divides it.
//!
//! Each port has its own share. So idle clients cannot take the descriptors that the disk and the peers need.

use std::sync::OnceLock;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The soft limits to try. Some container runtimes allow a billion, which slows down the start of child processes.
/// macOS may refuse more than the second one, whatever the hard limit is.
const WANTED: [u64; 2] = [1 << 20, 10_240];
/// The smallest share. A program cannot work with less.
const SHARE_MIN: usize = 16;

/// Raises the soft limit of open files as far as possible, and returns it. Call it at the start of `main`.
///
/// Pods and shells often start with a soft limit of 1,024 and a far greater hard limit.
pub fn raise_limit() -> usize {
    static LIMIT: OnceLock<u64> = OnceLock::new();
    let limit = LIMIT.get_or_init(|| {
        let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
        let before = current.unwrap_or(u64::MAX);
        let set = |soft| setrlimit(Resource::Nofile, Rlimit { current: Some(soft), maximum });
        let allowed = WANTED.map(|wanted| wanted.min(maximum.unwrap_or(u64::MAX)));
        allowed.into_iter().find(|soft| *soft > before && set(*soft).is_ok()).unwrap_or(before)
    });
    usize::try_from(*limit).unwrap_or(usize::MAX)
}

/// A part of the limit of open files, in sixteenths.
#[derive(Clone, Copy, Debug)]
pub enum Share {
    /// The DynamoDB port of a storage node.
    NodeApi = 8,
    /// Each of a storage node's ports for peers, other Regions and the admin API.
    NodeInternal = 1,
    /// The table files that a storage engine keeps open.
    Engine = 2,
    /// A port of another program, which may need an outgoing connection for each client.
    Port = 4,
}

impl Share {
    /// Returns `wanted`, or the number of descriptors in this share if that is less.
    #[must_use]
    pub fn cap(self, wanted: usize) -> usize {
        wanted.min(SHARE_MIN.max(raise_limit() / 16 * self as usize))
    }
}
