//! Who calls: access keys, Regions and endpoints from the places where AWS tools keep them.

mod files;
mod profile;
mod provider;
mod source;
mod sts;

use std::env;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use http::Uri;
use stator_kit::sigv4::AccessKey;

pub use self::files::Profiles;
pub use self::profile::Side;
pub use self::provider::Provider;
pub use self::source::Source;
pub use self::sts::Role;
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
    /// Keys that expire or change, and are renewed.
    Renewed(Arc<Provider>),
}

impl From<Source> for Credentials {
    fn from(source: Source) -> Self {
        match source {
            Source::Fixed(key) => Self::Key(key),
            source => Self::Renewed(Arc::new(Provider::new(source))),
        }
    }
}

/// Returns the profile that the variables name, in botocore's order.
#[must_use]
pub fn profile_of_environment() -> Option<String> {
    variable("AWS_DEFAULT_PROFILE").or_else(|| variable("AWS_PROFILE"))
}

/// Returns the source of keys if no flag names a key or a profile, and no variable has a key. The first of these counts: the role of
/// the profile, a web identity, the profile's other settings, the container's endpoint. `profile` is the one that the variables name.
/// Without one, a node on this machine gets any key, because `dev` asks for none.
///
/// # Errors
/// There is no key for an endpoint that will want one, or the profile has no credentials.
pub fn default_source(
    profiles: &Profiles,
    profile: Option<&str>,
    endpoint: &Uri,
) -> Result<Source> {
    if let Some(role) = Source::of_web_identity()
        && profiles.setting(profile, "role_arn").is_none()
        && profile.is_none_or(|name| profiles.has(name))
    {
        return Ok(role);
    }
    if let Some(profile) = profile {
        return named_source(profiles, profile, Side::Own);
    }
    let source = profiles.source(DEFAULT_PROFILE, Side::Own)?;
    // `dev` asks for no key, so an expired login for Amazon in the default profile must not keep anybody from it.
    let is_dev = DEFAULT_ENDPOINT.parse::<Uri>()?.port_u16() == endpoint.port_u16()
        && !matches!(source, Some(Source::Profile(_)));
    let local = local_key(endpoint).filter(|_| is_dev);
    match local.or(source).or_else(Source::of_container).or_else(|| local_key(endpoint)) {
        Some(source) => Ok(source),
        None if variable("AWS_WEB_IDENTITY_TOKEN_FILE").is_some() => {
            bail!("no access key: a web identity also needs AWS_ROLE_ARN and AWS_ENDPOINT_URL_STS")
        }
        None => bail!(
            "no access key: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or name a --profile"
        ),
    }
}

/// Returns the source of the keys of a profile that was asked for by name. One without credentials gets those of the container.
///
/// # Errors
/// The profile has no credentials, or invalid settings.
pub fn named_source(profiles: &Profiles, profile: &str, side: Side) -> Result<Source> {
    ensure!(
        profiles.has(profile),
        "there is no profile {profile:?} in the files `credentials` and `config` of the AWS CLI"
    );
    profiles.source(profile, side)?.or_else(Source::of_container).with_context(|| {
        format!(
            "the profile {profile:?} lacks aws_access_key_id or aws_secret_access_key, and has no role, SSO session or credential_process"
        )
    })
}

/// Returns any key if `endpoint` is on this machine.
#[must_use]
pub fn local_key(endpoint: &Uri) -> Option<Source> {
    matches!(endpoint.host(), Some("localhost" | "127.0.0.1" | "[::1]"))
        .then(|| Source::Fixed(AccessKey::new("local", "local")))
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
    variable("AWS_ENDPOINT_URL_DYNAMODB")
        .or_else(|| variable("AWS_ENDPOINT_URL"))
        .or_else(|| profiles.endpoint(profile, "dynamodb"))
        .unwrap_or_else(|| DEFAULT_ENDPOINT.to_owned())
}

/// Returns the CA certificates if neither a flag nor `AWS_CA_BUNDLE` names any, in botocore's order.
#[must_use]
pub fn configured_ca_file(profiles: &Profiles, profile: Option<&str>) -> Option<PathBuf> {
    profiles.ca_bundle(profile).or_else(|| variable("REQUESTS_CA_BUNDLE").map(PathBuf::from))
}

fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn profiles() -> Profiles {
        Profiles::parse(
            "# keys\n[default]\naws_access_key_id = A\naws_secret_access_key = a=b\n\n[work]\n; none\n",
            "[default]\r\nregion = eu-west-1\r\n[profile work]\r\nregion=eu-north-1\r\n",
        )
    }

    #[test]
    fn the_key_of_a_profile_is_found() {
        let key = profiles().key(DEFAULT_PROFILE).unwrap();
        assert_eq!((key.id.as_str(), key.secret.expose()), ("A", "a=b"));
    }

    #[test]
    fn a_profile_without_a_key_is_not_replaced_by_another_key() {
        let endpoint = Uri::from_static(DEFAULT_ENDPOINT);
        let error = default_source(&profiles(), Some("work"), &endpoint).err().unwrap();
        assert!(error.to_string().starts_with("the profile \"work\" lacks"), "{error}");
    }

    #[test]
    fn only_a_node_on_this_machine_needs_no_key() {
        let none = Profiles::default();
        let ask = |endpoint| default_source(&none, None, &Uri::from_static(endpoint));
        assert!(
            matches!(ask("http://127.0.0.1:8000"), Ok(Source::Fixed(key)) if key.id == "local")
        );
        assert!(ask("http://10.0.0.1:8000").is_err());
    }

    #[test]
    fn a_nested_setting_belongs_to_its_parent() {
        let profiles = Profiles::parse(
            "",
            "[default]\n endpoint_url = a\n s3 =\n   endpoint_url = b\n region = c\n",
        );
        let found =
            ["endpoint_url", "s3.endpoint_url", "region"].map(|key| profiles.setting(None, key));
        assert_eq!(found, [Some("a"), Some("b"), Some("c")]);
    }

    #[test]
    fn a_misnamed_section_counts_only_without_a_proper_one() {
        let profiles = Profiles::parse(
            "[profile a]\nregion=1\n[b]\n",
            "[b]\nregion=2\n[profile my work]\nregion=3",
        );
        let regions = ["a", "b", "my work"].map(|name| profiles.setting(Some(name), "region"));
        assert_eq!(regions, [Some("1"), None, Some("3")]);
    }

    #[test]
    fn a_region_comes_from_the_flag_before_the_profile() {
        let profiles = profiles();
        assert_eq!(region(Some("x".to_owned()), &profiles, None), "x");
        assert_eq!(profiles.setting(Some("work"), "region"), Some("eu-north-1"));
    }
}
