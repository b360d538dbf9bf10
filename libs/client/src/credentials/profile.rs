//! Decides where the keys of a profile come from, in the order of the AWS CLI.

use anyhow::{Context as _, Result, bail, ensure};
use stator_kit::sigv4::AccessKeyArgs;

use super::sts::{Proof, Role};
use super::{DEFAULT_REGION, Profiles, Source, variable};

/// The longest chain of roles. It also ends a circle of `source_profile`.
const CHAIN_MAX: usize = 8;
/// With one of these settings, only the AWS CLI can get the profile's keys.
const FOR_THE_CLI: [&str; 3] = ["sso_session", "sso_start_url", "login_session"];

/// For which endpoint a profile is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// The endpoint that the variables `AWS_ENDPOINT_URL…` name, if they are set.
    Own,
    /// The source of a migration. Those variables name its target, so they do not apply.
    Other,
}

impl Profiles {
    /// Returns the source of the profile's keys. `None` if the profile names none.
    ///
    /// # Errors
    /// The profile's settings are incomplete or invalid.
    pub fn source(&self, name: &str, side: Side) -> Result<Option<Source>> {
        self.source_within(name, side, CHAIN_MAX).with_context(|| format!("the profile {name:?}"))
    }

    fn source_within(&self, name: &str, side: Side, depth: usize) -> Result<Option<Source>> {
        let setting = |key| self.setting(Some(name), key);
        let program = |command| Source::Program { command, hides_endpoints: side == Side::Other };
        let has_key = self.key(name).is_some();
        // A profile that another one names as its source gives its own key, if it has one.
        let role_arn = setting("role_arn").filter(|_| depth == CHAIN_MAX || !has_key);
        if FOR_THE_CLI.iter().any(|key| setting(key).is_some())
            || (role_arn.is_some() && setting("mfa_serial").is_some())
            || setting("credential_source")
                .is_some_and(|it| it.eq_ignore_ascii_case("Ec2InstanceMetadata"))
        {
            let words = [
                "aws",
                "configure",
                "export-credentials",
                "--format",
                "process",
                "--profile",
                name,
            ];
            return Ok(Some(program(words.map(str::to_owned).into())));
        }
        if let Some(arn) = role_arn {
            return Ok(Some(Source::Role(Box::new(self.role(name, arn, side, depth)?))));
        }
        match setting("credential_process") {
            Some(line) if !self.has_key_in_credentials(name) => words(line).map(program).map(Some),
            _ => Ok(has_key.then(|| Source::Profile(name.to_owned()))),
        }
    }

    fn role(&self, name: &str, arn: &str, side: Side, depth: usize) -> Result<Role> {
        let setting = |key| self.setting(Some(name), key);
        let region = match side {
            Side::Own => super::region(None, self, Some(name)),
            Side::Other => setting("region").unwrap_or(DEFAULT_REGION).to_owned(),
        };
        let session_name = setting("role_session_name").unwrap_or("stator");
        let mut members =
            vec![("RoleArn", arn.to_owned()), ("RoleSessionName", session_name.to_owned())];
        for (member, key) in
            [("ExternalId", "external_id"), ("DurationSeconds", "duration_seconds")]
        {
            members.extend(setting(key).map(|value| (member, value.to_owned())));
        }
        let endpoint = self.sts_endpoint(name, side, &region);
        let source = match (setting("web_identity_token_file"), setting("source_profile"), setting("credential_source")) {
            (Some(file), ..) => return Ok(Role { endpoint, members, proof: Proof::Token(file.into()) }),
            (None, Some(other), None) => {
                ensure!(depth > 0, "its chain of source_profile is a circle, or too long");
                let source = self.source_within(other, side, depth - 1)?;
                source.with_context(|| format!("its source_profile {other:?} has no credentials"))?
            }
            (None, None, Some(kind)) if kind.eq_ignore_ascii_case("EcsContainer") => Source::of_container()
                .context("EcsContainer needs AWS_CONTAINER_CREDENTIALS_FULL_URI or AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")?,
            (None, None, Some(kind)) if kind.eq_ignore_ascii_case("Environment") => {
                let given = AccessKeyArgs {
                    aws_access_key_id: variable("AWS_ACCESS_KEY_ID"),
                    aws_secret_access_key: variable("AWS_SECRET_ACCESS_KEY").map(stator_kit::sigv4::Secret::new),
                    aws_session_token: variable("AWS_SESSION_TOKEN").map(stator_kit::sigv4::Secret::new),
                };
                Source::Fixed(given.access_key().context("Environment needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")?)
            }
            _ => bail!(
                "role_arn needs either source_profile, web_identity_token_file, or a credential_source of Environment, EcsContainer or Ec2InstanceMetadata"
            ),
        };
        Ok(Role { endpoint, members, proof: Proof::Key(region, source) })
    }

    fn sts_endpoint(&self, name: &str, side: Side, region: &str) -> String {
        let of_variables =
            variable("AWS_ENDPOINT_URL_STS").or_else(|| variable("AWS_ENDPOINT_URL"));
        let of_profile = || self.endpoint(Some(name), "sts");
        let country = if region.starts_with("cn-") { ".cn" } else { "" };
        (of_variables.filter(|_| side == Side::Own).or_else(of_profile))
            .unwrap_or_else(|| format!("https://sts.{region}.amazonaws.com{country}"))
    }
}

/// Splits a command line as the AWS CLI does: with quotes and backslashes, and without a shell's expansions.
pub(super) fn words(line: &str) -> Result<Vec<String>> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut characters = line.chars().peekable();
    while let Some(next) = characters.next() {
        match (quote, next) {
            (None, ' ' | '\t') => words.extend(word.take()),
            (None, '"' | '\'') => {
                (quote, word) = (Some(next), word.or_else(|| Some(String::new())))
            }
            (Some(open), _) if open == next => quote = None,
            (None | Some('"'), '\\') => {
                let escaped = characters.next_if(|it| quote.is_none() || matches!(it, '"' | '\\'));
                word.get_or_insert_default().push(escaped.unwrap_or(next));
            }
            _ => word.get_or_insert_default().push(next),
        }
    }
    ensure!(quote.is_none(), "credential_process has a quote that is not closed");
    words.extend(word);
    Ok(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn described(config: &str) -> String {
        fn text(source: &Source) -> String {
            match source {
                Source::Profile(name) => format!("key of {name}"),
                Source::Program { command, .. } => command.join("|"),
                Source::Role(role) => match &role.proof {
                    Proof::Key(_, source) => format!("{} by {}", role.endpoint, text(source)),
                    Proof::Token(file) => format!("{} by {}", role.endpoint, file.display()),
                },
                _ => "another".to_owned(),
            }
        }
        let keys = "[keys]\raws_access_key_id=a\raws_secret_access_key=b\rcredential_process=x\r";
        let profiles = Profiles::parse(keys, &format!("[profile p]\n{config}"));
        match profiles.source("p", Side::Other) {
            Ok(source) => source.as_ref().map(text).unwrap_or_default(),
            Err(error) => format!("{error:#}"),
        }
    }

    #[test]
    fn each_kind_of_profile_has_its_source() {
        let own_key = "aws_access_key_id=a\naws_secret_access_key=b";
        for (config, expected) in [
            ("region=x", ""),
            (&format!("{own_key}\ncredential_process=x"), "x"),
            (&format!("{own_key}\nmfa_serial=m"), "key of p"),
            (r#"credential_process="/my tools/get" a\ b '' "c\d""#, r"/my tools/get|a b||c\d"),
            ("sso_session=s", "aws|configure|export-credentials|--format|process|--profile|p"),
            (
                "role_arn=r\nsource_profile=keys\nregion=eu-west-1",
                "https://sts.eu-west-1.amazonaws.com by key of keys",
            ),
            (
                &format!("role_arn=r\nsource_profile=p\nendpoint_url=http://e\n{own_key}"),
                "http://e by key of p",
            ),
            (
                "role_arn=r\nweb_identity_token_file=t\nservices=s\n[services s]\nsts=\n endpoint_url=http://s",
                "http://s by t",
            ),
        ] {
            assert_eq!(described(config), expected);
        }
    }

    #[test]
    fn a_mistake_in_a_profile_is_named() {
        for (config, expected) in [
            ("role_arn=r", "needs either source_profile"),
            ("role_arn=r\nsource_profile=p", "a circle"),
            ("role_arn=r\nsource_profile=none", "\"none\" has no credentials"),
            ("credential_process='open", "not closed"),
        ] {
            assert!(described(config).contains(expected), "{}", described(config));
        }
    }
}
