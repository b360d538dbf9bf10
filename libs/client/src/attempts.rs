//! Names the attempts of one call as the AWS SDKs do, so that Stator executes at most one of them.
//! Without that, an unanswered attempt could arrive late and overwrite a newer write.

use http::request::Builder;
use stator_kit::rng::{OsRandom, RandomSource as _};

/// The attempts of one call so far. The default is a new call.
#[derive(Debug)]
pub struct Attempts {
    id: u128,
    count: u32,
}

impl Default for Attempts {
    fn default() -> Self {
        Self { id: OsRandom.next_u128(), count: 0 }
    }
}

impl Attempts {
    /// Returns the id of the call, for a caller that must be able to repeat it after a crash.
    #[must_use]
    pub fn id(&self) -> u128 {
        self.id
    }

    /// Returns the call with this id, after `count` attempts.
    #[must_use]
    pub fn of(id: u128, count: u32) -> Self {
        Self { id, count }
    }

    /// Makes `request` the next attempt.
    pub(crate) fn next(&mut self, request: Builder) -> Builder {
        self.count = self.count.saturating_add(1);
        request
            .header("amz-sdk-invocation-id", format!("{:032x}", self.id))
            .header("amz-sdk-request", format!("attempt={}", self.count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_attempts_of_one_call_share_an_id_that_no_other_call_has() {
        let headers = |attempts: &mut Attempts| {
            let request = attempts.next(Builder::new()).body(()).unwrap();
            ["amz-sdk-invocation-id", "amz-sdk-request"].map(|name| request.headers()[name].clone())
        };
        let mut call = Attempts::default();
        let [id, first] = headers(&mut call);
        let [same_id, second] = headers(&mut call);
        assert_eq!([first, second], ["attempt=1", "attempt=2"]);
        assert_eq!(same_id, id);
        assert_ne!(headers(&mut Attempts::default())[0], id);
    }
}
