//! The progress of replicas and partitions that are being copied.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// One copy that is under way, as its sender reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct MoveStatus {
    /// What is copied, such as `group 3` or `partition 17 of orders`.
    pub subject: String,
    /// The node that gets a replica, or the group that gets a partition.
    pub destination: String,
    /// The bytes that have arrived.
    pub copied_bytes: u64,
    /// An estimate of all bytes. Absent if the sender has none, or if the copy has exceeded it.
    pub total_bytes: Option<u64>,
    /// An estimate from the rate so far.
    pub seconds_left: Option<u64>,
}

impl MoveStatus {
    /// Returns the status of a copy that has taken `elapsed` for `copied_bytes` of about `total_bytes`.
    pub fn new(
        subject: String,
        destination: String,
        (copied_bytes, elapsed): (u64, Duration),
        total_bytes: u64,
    ) -> Self {
        let total_bytes = Some(total_bytes).filter(|total| *total > copied_bytes);
        let seconds_left = total_bytes.and_then(|total| {
            let millis = (u128::from(total - copied_bytes) * elapsed.as_millis())
                .checked_div(copied_bytes.into())?;
            millis.div_ceil(1_000).try_into().ok()
        });
        Self { subject, destination, copied_bytes, total_bytes, seconds_left }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_follows_from_the_rate_and_is_unknown_without_one() {
        let left = |copied, total| {
            MoveStatus::new(String::new(), String::new(), (copied, Duration::from_secs(10)), total)
                .seconds_left
        };
        assert_eq!([left(25, 100), left(0, 100), left(101, 100)], [Some(30), None, None]);
    }
}
