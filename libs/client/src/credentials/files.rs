//! The files `credentials` and `config`, read as botocore reads them.

use std::collections::BTreeMap;
use std::env;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use stator_kit::sigv4::{AccessKey, Secret};
use stator_kit::text::read;

use super::profile::words;
use super::{DEFAULT_PROFILE, FILE_BYTES_MAX};

/// The section whose settings all others of its file inherit.
const INHERITED: &str = "DEFAULT";

type Settings = BTreeMap<String, String>;

/// The profiles of the files `credentials` and `config`.
#[derive(Debug, Default)]
pub struct Profiles {
    by_name: BTreeMap<String, Profile>,
    services: BTreeMap<String, Settings>,
}

/// The settings of a profile in each file.
#[derive(Debug, Default)]
struct Profile {
    credentials: Settings,
    config: Settings,
}

impl Profiles {
    /// Reads the files in the home folder, or where AWS_SHARED_CREDENTIALS_FILE and AWS_CONFIG_FILE say. They may be missing.
    ///
    /// # Errors
    /// A file exists and cannot be read.
    pub fn of_home() -> Result<Self> {
        let text = |variable, usual: &str| {
            let path = env::var_os(variable).map_or_else(|| usual.into(), PathBuf::from);
            match Some(expanded(&path)).filter(|path| path.is_file()) {
                Some(path) => {
                    read(&path, FILE_BYTES_MAX).with_context(|| path.display().to_string())
                }
                None => Ok(String::new()),
            }
        };
        let credentials = text("AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials")?;
        Ok(Self::parse(&credentials, &text("AWS_CONFIG_FILE", "~/.aws/config")?))
    }

    /// In `config` a profile is called `profile NAME`, in `credentials` just `NAME`.
    /// A section that is named as in the other file counts only if there is no other profile of that name.
    pub(super) fn parse(credentials: &str, config: &str) -> Self {
        let (mut profiles, mut misnamed) = (Self::default(), BTreeMap::<_, Profile>::new());
        for (header, settings) in sections(config) {
            match (named(&header, "profile"), named(&header, "services")) {
                (Some(name), _) => profiles.by_name.entry(name).or_default().config = settings,
                (_, Some(name)) => drop(profiles.services.insert(name, settings)),
                _ if header == DEFAULT_PROFILE => {
                    profiles.by_name.entry(header).or_default().config = settings
                }
                _ => misnamed.entry(lenient(&header)).or_default().config = settings,
            }
        }
        for (header, settings) in sections(credentials) {
            if lenient(&header) != header {
                misnamed.entry(lenient(&header)).or_default().credentials = settings.clone();
            }
            profiles.by_name.entry(header).or_default().credentials = settings;
        }
        for (name, profile) in misnamed {
            profiles.by_name.entry(name).or_insert(profile);
        }
        profiles
    }

    pub(super) fn has(&self, profile: &str) -> bool {
        self.by_name.contains_key(profile)
    }

    pub(super) fn setting(&self, profile: Option<&str>, key: &str) -> Option<&str> {
        let Profile { credentials, config } =
            self.by_name.get(profile.unwrap_or(DEFAULT_PROFILE))?;
        value(credentials, key).or_else(|| value(config, key))
    }

    /// Whether the profile's key is in the file `credentials`, where it takes precedence over a `credential_process`.
    pub(super) fn has_key_in_credentials(&self, profile: &str) -> bool {
        self.by_name
            .get(profile)
            .is_some_and(|it| value(&it.credentials, "aws_access_key_id").is_some())
    }

    /// Returns the key of the first file that has one. A token in the other file belongs to another key.
    pub(super) fn key(&self, profile: &str) -> Option<AccessKey> {
        let Profile { credentials, config } = self.by_name.get(profile)?;
        let file = if self.has_key_in_credentials(profile) { credentials } else { config };
        let secret = "aws_secret_access_key";
        let secret = value(file, secret).or_else(|| self.setting(Some(profile), secret))?;
        let token = value(file, "aws_security_token").or_else(|| value(file, "aws_session_token"));
        let key = AccessKey::new(value(file, "aws_access_key_id")?, secret);
        Some(AccessKey { session_token: token.map(Secret::new), ..key })
    }

    /// Returns the endpoint that the profile names for `service`, or for all services.
    pub(super) fn endpoint(&self, profile: Option<&str>, service: &str) -> Option<String> {
        let of_service = || {
            let section = self.services.get(self.setting(profile, "services")?)?;
            value(section, &format!("{service}.endpoint_url"))
        };
        of_service().or_else(|| self.setting(profile, "endpoint_url")).map(str::to_owned)
    }

    /// Returns the file with the CA certificates that the profile names.
    #[must_use]
    pub fn ca_bundle(&self, profile: Option<&str>) -> Option<PathBuf> {
        self.setting(profile, "ca_bundle").map(|path| expanded(Path::new(path)))
    }
}

fn value<'a>(settings: &'a Settings, key: &str) -> Option<&'a str> {
    settings.get(key).map(String::as_str).filter(|value| !value.is_empty())
}

/// Returns the name in a header such as `profile 'my work'`.
fn named(header: &str, kind: &str) -> Option<String> {
    let [first, name] = <[String; 2]>::try_from(words(header).ok()?).ok()?;
    (first == kind).then_some(name)
}

/// Returns the profile that a header was probably meant for.
fn lenient(header: &str) -> String {
    let header = header.trim();
    header.strip_prefix("profile ").unwrap_or(header).trim().trim_matches('"').to_owned()
}

/// Returns the sections of an INI file in their order. A setting that is indented under `dynamodb =` gets the name `dynamodb.SETTING`.
fn sections(text: &str) -> Vec<(String, Settings)> {
    let mut sections: Vec<(String, Settings)> = Vec::new();
    let mut parent: Option<(usize, String)> = None;
    // Some editors end lines with CR alone.
    for line in text.split(['\n', '\r']) {
        let (indent, line) = (line.len() - line.trim_start().len(), line.trim());
        if let Some((header, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            let earlier = sections.iter().position(|(other, _)| other == header);
            let section = earlier
                .map_or_else(|| (header.to_owned(), Settings::new()), |at| sections.remove(at));
            sections.push(section);
            parent = None;
        } else if let (Some((_, settings)), Some((key, value))) =
            (sections.last_mut(), line.split_once(['=', ':']))
            && !line.starts_with(['#', ';'])
        {
            let (mut key, value) = (key.trim().to_ascii_lowercase(), value.trim());
            match &parent {
                Some((outer, parent)) if indent > *outer => key = format!("{parent}.{key}"),
                _ => parent = value.is_empty().then(|| (indent, key.clone())),
            }
            settings.insert(key, value.to_owned());
        }
    }
    let Some(at) = sections.iter().position(|(header, _)| header == INHERITED) else {
        return sections;
    };
    let (_, inherited) = sections.remove(at);
    let with_inherited = |(header, own): (String, Settings)| {
        (header, inherited.clone().into_iter().chain(own).collect())
    };
    sections.into_iter().map(with_inherited).collect()
}

/// Replaces `$NAME`, `${NAME}` and a leading `~`, which reach a program when no shell has set its variables.
pub(super) fn expanded(path: &Path) -> PathBuf {
    let Some(mut rest) = path.to_str() else { return path.to_owned() };
    let mut text = String::new();
    while let Some((before, behind)) = rest.split_once('$') {
        let is_word = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
        let braced = behind.strip_prefix('{').and_then(|inner| inner.split_once('}'));
        let (name, after) = braced.unwrap_or_else(|| {
            behind.split_at(behind.find(|it| !is_word(it)).unwrap_or(behind.len()))
        });
        let value = env::var(name).ok();
        text.extend([before, value.as_deref().unwrap_or("$")]);
        rest = if value.is_some() { after } else { behind };
    }
    let path = PathBuf::from(text + rest);
    match (path.strip_prefix("~"), env::home_dir()) {
        (Ok(inner), Some(home)) => home.join(inner),
        _ => path,
    }
}
