//! Who calls: access keys, Regions and endpoints from the places where AWS tools keep them.

mod role;

use std::collections::BTreeMap;
use std::env;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use http::Uri;
use stator_kit::sigv4::{AccessKey, Secret};
use stator_kit::text::read;

pub use self::role::Role;
use crate::DEFAULT_ENDPOINT;

const DEFAULT_PROFILE: &str = "default";
const DEFAULT_REGION: &str = "us-east-1";
/// Far beyond any real one.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The source of the key that signs a client's requests.
#[derive(Clone)]
pub enum Credentials {
    /// A fixed access key.
    Key(AccessKey),
    /// Temporary keys of a role, renewed before they expire.
    Role(Arc<Role>),
}

/// The profiles of the files `credentials` and `config`: settings by their names.
#[derive(Debug, Default)]
pub struct Profiles {
    by_name: BTreeMap<String, BTreeMap<String, String>>,
}

impl Profiles {
    /// Reads the files in the home folder, or where AWS_SHARED_CREDENTIALS_FILE and AWS_CONFIG_FILE say. They may be missing.
    ///
    /// # Errors
    /// A file exists and cannot be read.
    pub fn of_home() -> Result<Self> {
        let home = env::var_os("HOME").or_else(|| env::var_os("USERPROFILE")).map(PathBuf::from);
        let mut profiles = Self::default();
        for (variable, name) in
            [("AWS_CONFIG_FILE", "config"), ("AWS_SHARED_CREDENTIALS_FILE", "credentials")]
        {
            let told = env::var_os(variable).map(PathBuf::from);
            let usual = || home.as_ref().map(|home| home.join(".aws").join(name));
            let Some(path) = told.or_else(usual).filter(|path| path.is_file()) else { continue };
            let text = read(&path, FILE_BYTES_MAX).with_context(|| path.display().to_string())?;
            profiles.add(&text);
        }
        Ok(profiles)
    }

    /// Adds the settings of an INI file. In `config` a profile is called `profile NAME`, in `credentials` just `NAME`.
    /// A setting that is indented under `dynamodb =` gets the name `dynamodb.SETTING`.
    fn add(&mut self, text: &str) {
        let mut name = None;
        let mut parent: Option<(usize, String)> = None;
        for line in text.lines() {
            let indent = line.len() - line.trim_start().len();
            let line = line.trim();
            if let Some(section) = line.strip_prefix('[').and_then(|rest| rest.split(']').next()) {
                parent = None;
                let section = section.trim();
                let plain = section.strip_prefix("profile ").unwrap_or(section).trim();
                name = Some(plain.trim_matches('"').to_owned());
            } else if let (Some(name), Some((key, value))) = (&name, line.split_once('='))
                && !line.starts_with(['#', ';'])
            {
                let profile = self.by_name.entry(name.clone()).or_default();
                let (mut key, value) = (key.trim().to_ascii_lowercase(), value.trim());
                match &parent {
                    Some((outer, parent)) if indent > *outer => key = format!("{parent}.{key}"),
                    _ => parent = value.is_empty().then(|| (indent, key.clone())),
                }
                profile.insert(key, value.to_owned());
            }
        }
    }

    fn setting(&self, profile: Option<&str>, key: &str) -> Option<&str> {
        let profile = self.by_name.get(profile.unwrap_or(DEFAULT_PROFILE))?;
        profile.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }
}

/// The key to sign with: the given one, that of the profile, or any for a node on this machine, which in `dev` asks for none.
///
/// # Errors
/// There is no key for an endpoint that will want one, or a profile without a key was asked for.
pub fn access_key(
    given: Option<AccessKey>,
    profiles: &Profiles,
    profile: Option<&str>,
    endpoint: &Uri,
) -> Result<AccessKey> {
    if let Some(key) = given {
        return Ok(key);
    }
    let setting = |key| profiles.setting(profile, key);
    if let (Some(id), Some(secret)) =
        (setting("aws_access_key_id"), setting("aws_secret_access_key"))
    {
        let session_token = setting("aws_session_token").map(Secret::new);
        return Ok(AccessKey { session_token, ..AccessKey::new(id, secret) });
    }
    if let Some(profile) = profile {
        bail!("the profile {profile:?} has no aws_access_key_id and aws_secret_access_key");
    }
    match endpoint.host() {
        Some("localhost" | "127.0.0.1" | "[::1]") => Ok(AccessKey::new("local", "local")),
        _ if variable("AWS_WEB_IDENTITY_TOKEN_FILE").is_some() => {
            bail!("no access key: a web identity also needs AWS_ROLE_ARN and AWS_ENDPOINT_URL_STS")
        }
        _ => bail!(
            "no access key: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or name a --profile"
        ),
    }
}

/// The Region to sign for.
#[must_use]
pub fn region(given: Option<String>, profiles: &Profiles, profile: Option<&str>) -> String {
    given
        .or_else(|| variable("AWS_REGION"))
        .or_else(|| variable("AWS_DEFAULT_REGION"))
        .or_else(|| profiles.setting(profile, "region").map(str::to_owned))
        .unwrap_or_else(|| DEFAULT_REGION.to_owned())
}

/// The endpoint if no flag names one, in the order of the AWS CLI.
pub fn configured_endpoint(profiles: &Profiles, profile: Option<&str>) -> String {
    let setting = |key| profiles.setting(profile, key).map(str::to_owned);
    let of_service = || {
        let section = format!("services {}", setting("services")?);
        profiles.setting(Some(&section), "dynamodb.endpoint_url").map(str::to_owned)
    };
    variable("AWS_ENDPOINT_URL_DYNAMODB")
        .or_else(|| variable("AWS_ENDPOINT_URL"))
        .or_else(of_service)
        .or_else(|| setting("endpoint_url"))
        .unwrap_or_else(|| DEFAULT_ENDPOINT.to_owned())
}

fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn profiles() -> Profiles {
        let mut profiles = Profiles::default();
        profiles.add("[default]\r\nregion = eu-west-1\r\n[profile work]\r\nregion=eu-north-1\r\n");
        profiles.add(
            "# keys\n[default]\naws_access_key_id = A\naws_secret_access_key = a=b\n\n[work]\n; none\n",
        );
        profiles
    }

    fn key(profile: Option<&str>, endpoint: &str) -> Result<AccessKey> {
        access_key(None, &profiles(), profile, &endpoint.parse().unwrap())
    }

    #[test]
    fn the_key_of_a_profile_is_found() {
        let key = key(None, "https://db.example").unwrap();
        assert_eq!((key.id.as_str(), key.secret.expose()), ("A", "a=b"));
    }

    #[test]
    fn a_profile_without_a_key_is_not_replaced_by_another_key() {
        let error = key(Some("work"), "http://127.0.0.1:8000").unwrap_err();
        assert!(error.to_string().starts_with("the profile \"work\" has no"), "{error}");
    }

    #[test]
    fn only_a_node_on_this_machine_needs_no_key() {
        let none = Profiles::default();
        let ask = |endpoint: &str| access_key(None, &none, None, &endpoint.parse().unwrap());
        assert_eq!(ask("http://127.0.0.1:8000").unwrap().id, "local");
        assert!(ask("http://10.0.0.1:8000").is_err());
    }

    #[test]
    fn a_nested_setting_belongs_to_its_parent() {
        let mut profiles = Profiles::default();
        profiles.add("[default]\n endpoint_url = a\n s3 =\n   endpoint_url = b\n region = c\n");
        let found =
            ["endpoint_url", "s3.endpoint_url", "region"].map(|key| profiles.setting(None, key));
        assert_eq!(found, [Some("a"), Some("b"), Some("c")]);
    }

    #[test]
    fn a_region_comes_from_the_flag_before_the_profile() {
        let profiles = profiles();
        assert_eq!(region(Some("x".to_owned()), &profiles, None), "x");
        assert_eq!(profiles.setting(Some("work"), "region"), Some("eu-north-1"));
    }
}
