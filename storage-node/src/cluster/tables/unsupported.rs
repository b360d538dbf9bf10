//! Settings that this version does not act on, such as encryption. `dev` stores and describes them, so that programs written
//! for DynamoDB run. `serve` refuses them by name, before any effect.

use stator_model::error::ApiError;
use stator_model::operations::{CreateTableRequest, UpdateTableRequest};

/// What happens to such settings.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum UnsupportedSettings {
    /// They are refused.
    #[default]
    Refuse,
    /// They are stored and described.
    Store,
}

impl UnsupportedSettings {
    /// Refuses a setting that a request contains, unless it is stored.
    ///
    /// # Errors
    /// A ValidationException that names the member.
    pub(in crate::cluster) fn check(self, member: &str, asked: bool) -> Result<(), ApiError> {
        match self {
            UnsupportedSettings::Refuse if asked => Err(ApiError::not_supported(member)),
            _ => Ok(()),
        }
    }

    /// Checks the settings of CreateTable.
    ///
    /// # Errors
    /// As [`UnsupportedSettings::check`].
    pub(in crate::cluster) fn check_create(
        self,
        request: &CreateTableRequest,
    ) -> Result<(), ApiError> {
        let encrypted = request.settings.sse_specification.is_some();
        self.check("SSESpecification", encrypted)
    }

    /// Checks the settings of UpdateTable.
    ///
    /// # Errors
    /// As [`UnsupportedSettings::check`].
    pub(in crate::cluster) fn check_update(
        self,
        request: &UpdateTableRequest,
    ) -> Result<(), ApiError> {
        let encrypted = request.sse_specification.as_ref();
        self.check("SSESpecification", encrypted.is_some_and(|sse| sse.enabled))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_asked_for_is_refused_and_by_name() {
        let refuse = UnsupportedSettings::Refuse;
        assert!(refuse.check("SSESpecification", false).is_ok());
        let refused = refuse.check("SSESpecification", true).unwrap_err();
        assert!(refused.message.unwrap().contains("SSESpecification"));
        assert!(UnsupportedSettings::Store.check("SSESpecification", true).is_ok());
    }
}
