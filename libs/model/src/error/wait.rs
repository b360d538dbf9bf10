//! The waits at which a request can be given up (ADR 0066).

use crate::error::ApiError;

/// What a request was waiting for when a server gave it up.
///
/// The code that waits names the cause, and the error carries it to other nodes, caches and gateways.
/// So admission control and the status need not infer it from an error code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    /// The answer of a replica group, or of the server behind a cache or gateway.
    Answer,
    /// The lock of another transaction.
    Lock,
    /// Space in the memory budget.
    Memory,
    /// Compactions on a nearly full disk.
    Compaction,
}

impl Wait {
    const ALL: [Self; 4] = [Self::Answer, Self::Lock, Self::Memory, Self::Compaction];

    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Answer => "Answer",
            Self::Lock => "Lock",
            Self::Memory => "Memory",
            Self::Compaction => "Compaction",
        }
    }

    /// Returns `None` for a wait of a later release.
    pub(super) fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|wait| wait.as_str() == name)
    }
}

impl ApiError {
    /// The same error, as the end of a wait that has taken too long.
    #[must_use]
    pub fn after(self, wait: Wait) -> ApiError {
        ApiError { wait: Some(wait), ..self }
    }

    /// The 500 at a request's deadline.
    pub fn timed_out(message: impl Into<String>) -> ApiError {
        ApiError::internal(message).after(Wait::Answer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_wait_reaches_the_reader_of_the_error() {
        for wait in Wait::ALL {
            let error = ApiError::internal("late").after(wait);
            assert_eq!(ApiError::from_json_body(500, &error.to_json_body()), error);
        }
        let later = br#"{"__type":"a#InternalServerError","message":"late","StatorWait":"Other"}"#;
        assert_eq!(ApiError::from_json_body(500, later), ApiError::internal("late"));
    }
}
