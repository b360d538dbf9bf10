//! The credentials file, which lists the administrators.
//!
//! Every process that takes requests reads one JSON file, a mounted Secret in Kubernetes:
//!
//! ```json
//! {"credentials": [{"accessKeyId": "...", "secretAccessKey": "...", "principal": "root"}]}
//! ```
//!
//! `sessionToken` and `expiration` (RFC 3339) are optional, and unknown members get a warning. The process follows changes of the
//! file. While it cannot read the file, the last credentials stay valid.

mod store;

pub use store::{CredentialsError, CredentialsStore};

/// The owner of a key of the credentials file.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Principal {
    name: String,
    access_key_id: String,
}

impl Principal {
    /// `name` is a name or a whole ARN.
    #[must_use]
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), access_key_id: String::new() }
    }

    /// The same principal, signing with this key.
    #[must_use]
    pub fn with_key(self, access_key_id: impl Into<String>) -> Self {
        Self { access_key_id: access_key_id.into(), ..self }
    }

    /// Empty for [`Self::anonymous`].
    #[must_use]
    pub fn access_key_id(&self) -> &str {
        &self.access_key_id
    }

    /// Any caller of a process that verifies no signatures, as `dev` on loopback.
    #[must_use]
    pub fn anonymous() -> Self {
        Self::new("anonymous")
    }

    /// The name in the credentials file.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The ARN of an IAM user of this name, unless the name is an ARN already.
    #[must_use]
    pub fn arn(&self, account_id: &str) -> String {
        if self.name.starts_with("arn:") {
            self.name.clone()
        } else {
            format!("arn:aws:iam::{account_id}:user/{}", self.name)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_arn_is_made_from_a_name_and_kept_when_given() {
        let arn = Principal::new("bob").arn("000000000000");
        assert_eq!(arn, "arn:aws:iam::000000000000:user/bob");
        let role = "arn:aws:iam::123456789012:role/app";
        assert_eq!(Principal::new(role).arn("000000000000"), role);
    }
}
