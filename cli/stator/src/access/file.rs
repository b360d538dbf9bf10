//! Reads policy files: plain documents, or what the AWS CLI prints.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow, bail};
use serde::Deserialize;
use serde_json::value::RawValue;
use stator_kit::text::{self, Syntax};
use stator_policy::{Kind, ParseError, Policy};

/// Enough for the longest document in UTF-16, inside a wrapper.
pub(super) const FILE_SIZE_BYTES_MAX: u64 = 1 << 20;
/// `PolicyVersion`, `Document`, and a string.
const WRAPPERS_MAX: usize = 3;

/// An object that the AWS CLI prints around a policy. An object with two policies fails to parse, so neither is ignored.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Wrapper {
    #[serde(alias = "PolicyVersion", alias = "Policy", alias = "PolicyDocument")]
    #[serde(alias = "Role", alias = "AssumeRolePolicyDocument")]
    document: Option<Box<RawValue>>,
    statement: Option<Box<RawValue>>,
    version_id: Option<String>,
    default_version_id: Option<String>,
}

pub(super) fn read_all(paths: &[PathBuf], kind: Kind) -> Result<Vec<Arc<Policy>>> {
    paths
        .iter()
        .map(|path| read(path, kind).map(Arc::new).with_context(|| path.display().to_string()))
        .collect()
}

fn read(path: &Path, mut kind: Kind) -> Result<Policy> {
    // The message already has its cause.
    let mut text = text::read(path, FILE_SIZE_BYTES_MAX).map_err(|error| anyhow!("{error}"))?;
    for _ in 0..WRAPPERS_MAX {
        text = match serde_json::from_str(&text) {
            Ok(Wrapper { default_version_id: Some(_), .. }) => {
                bail!(
                    "the output of `aws iam get-policy` has no document; use `get-policy-version`"
                )
            }
            Ok(Wrapper { document: Some(document), statement: None, version_id, .. }) => {
                if version_id.is_some() && kind == Kind::Session {
                    kind = Kind::Managed;
                }
                document.get().to_owned()
            }
            _ => serde_json::from_str(&text).unwrap_or(text),
        };
    }
    if text.starts_with("%7B") {
        bail!("the policy is percent-encoded; decode it, or fetch it with the AWS CLI");
    }
    Policy::parse(&text, kind).map_err(|error| {
        match (&error, text::likely_cause(&text, Syntax::Json)) {
            (ParseError::Json(_), Some(cause)) => anyhow!("{error}; {cause}"),
            _ => error.into(),
        }
    })
}
