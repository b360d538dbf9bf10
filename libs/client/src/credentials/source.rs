//! The places that give keys, and how to ask each.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::{Request, StatusCode, Uri};
use jiff::Timestamp;
use serde::Deserialize;
use stator_kit::http::HttpClient;
use stator_kit::sigv4::{AccessKey, Secret};
use stator_kit::task::boxed;
use stator_kit::text::{self, read, trimmed};
use tokio::io::AsyncReadExt as _;
use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout};

use super::provider::Session;
use super::sts::Role;
use super::{FILE_BYTES_MAX, Profiles, variable};
use crate::{ATTEMPT_MAX, CallError, is_https};

/// Long enough for a person to answer a prompt.
const PROGRAM_TIMEOUT: Duration = Duration::from_secs(300);
/// As in botocore. An agent may be starting, or limit its rate.
const CONTAINER_ATTEMPTS: usize = 3;
const CONTAINER_PAUSE: Duration = Duration::from_secs(1);
/// The agent of ECS, to which a relative URI refers.
const ECS_AGENT: &str = "169.254.170.2";
/// The agents of ECS and EKS Pod Identity. Only these and loopback addresses get a token without TLS.
const AGENTS: [&str; 3] = [ECS_AGENT, "169.254.170.23", "fd00:ec2::23"];

/// Where keys come from.
#[derive(Clone)]
pub enum Source {
    /// A key that never changes.
    Fixed(AccessKey),
    /// The key of this profile. The files are read again, because somebody may have renewed it there.
    Profile(String),
    /// A folder with the files `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and optionally `AWS_SESSION_TOKEN`: a mounted Secret.
    Folder(PathBuf),
    /// A program that prints a key as `credential_process` defines it.
    Program {
        /// The program and its arguments.
        command: Vec<String>,
        /// Whether it must not see the variables `AWS_ENDPOINT_URL…`, because they name the other side of a migration.
        hides_endpoints: bool,
    },
    /// The credentials endpoint of a container, at this URL.
    Container(String),
    /// The sessions of a role.
    Role(Box<Role>),
}

/// The JSON of a program or a container's endpoint.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Printed {
    access_key_id: String,
    secret_access_key: Secret,
    #[serde(alias = "Token")]
    session_token: Option<Secret>,
    expiration: Option<String>,
}

impl Source {
    /// Returns the endpoint that the variables of ECS or EKS Pod Identity name.
    #[must_use]
    pub fn of_container() -> Option<Self> {
        let relative = variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
        let url = relative.map(|path| format!("http://{ECS_AGENT}{path}"));
        url.or_else(|| variable("AWS_CONTAINER_CREDENTIALS_FULL_URI")).map(Self::Container)
    }

    /// Whether asking this source needs TLS.
    #[must_use]
    pub fn needs_tls(&self) -> bool {
        match self {
            Self::Container(url) => is_https(url),
            Self::Role(role) => role.needs_tls(),
            Self::Fixed(_) | Self::Profile(_) | Self::Folder(_) | Self::Program { .. } => false,
        }
    }

    #[boxed]
    pub(super) async fn fetch(
        &self,
        http: &HttpClient,
        now: SystemTime,
    ) -> Result<Session, CallError> {
        match self {
            Self::Fixed(key) => Ok((key.clone(), None)),
            Self::Profile(name) => {
                let profiles = Profiles::of_home().map_err(|error| format!("{error:#}"));
                let key = profiles.map_err(CallError::Declined)?.key(name);
                let gone =
                    || CallError::Declined(format!("the profile {name:?} has no key any more"));
                Ok((key.ok_or_else(gone)?, None))
            }
            Self::Folder(folder) => Ok((key_in(folder)?, None)),
            Self::Program { command, hides_endpoints } => run(command, *hides_endpoints).await,
            Self::Container(url) => ask_container(url, http).await,
            Self::Role(role) => role.assume(http, now).await,
        }
    }
}

/// Reads a token or a part of a key.
pub(super) fn read_credential(path: &Path) -> Result<String, CallError> {
    let text = read(path, FILE_BYTES_MAX);
    let text = text.map_err(|error| CallError::Declined(format!("{} {error}", path.display())))?;
    Ok(trimmed(&text).to_owned())
}

fn key_in(folder: &Path) -> Result<AccessKey, CallError> {
    let part = |name| read_credential(&folder.join(name));
    let has_token = folder.join("AWS_SESSION_TOKEN").exists();
    let token = has_token.then(|| part("AWS_SESSION_TOKEN")).transpose()?;
    Ok(AccessKey {
        session_token: token.filter(|token| !token.is_empty()).map(Secret::new),
        ..AccessKey::new(part("AWS_ACCESS_KEY_ID")?, part("AWS_SECRET_ACCESS_KEY")?)
    })
}

/// Runs a program that prints a key. Its standard error stays ours, for its prompts and its own errors.
async fn run(words: &[String], hides_endpoints: bool) -> Result<Session, CallError> {
    let name = words.first().map_or("", String::as_str);
    let failed =
        |what: &str| CallError::Declined(format!("the program for credentials, {name}, {what}"));
    let mut command = Command::new(name);
    command.args(words.iter().skip(1)).stdout(Stdio::piped()).kill_on_drop(true);
    for (variable, _) in std::env::vars_os().filter(|_| hides_endpoints) {
        if variable.to_string_lossy().starts_with("AWS_ENDPOINT_URL") {
            command.env_remove(variable);
        }
    }
    let ran = async {
        let (mut child, mut output) = (command.spawn()?, Vec::new());
        if let Some(printed) = child.stdout.take() {
            printed.take(FILE_BYTES_MAX).read_to_end(&mut output).await?;
        }
        Ok::<_, std::io::Error>((child.wait().await?, output))
    };
    match timeout(PROGRAM_TIMEOUT, ran).await {
        Ok(Ok((status, output))) if status.success() => {
            session_in(&output).map_err(|what| failed(&what))
        }
        Ok(Ok((status, _))) => Err(failed(&format!("has failed ({status})"))),
        Ok(Err(error)) => Err(failed(&format!("cannot be run: {error}"))),
        Err(_) => Err(failed(&format!("has not ended within {PROGRAM_TIMEOUT:?}"))),
    }
}

async fn ask_container(url: &str, http: &HttpClient) -> Result<Session, CallError> {
    let failed = |what: &str| {
        CallError::Declined(format!("the container's credentials endpoint {url} {what}"))
    };
    if !may_get_token(url) {
        return Err(failed(
            "needs https, or the address of a loopback interface or of Amazon's agent",
        ));
    }
    let token = match variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") {
        Some(file) => Some(read_credential(Path::new(&file))?),
        None => variable("AWS_CONTAINER_AUTHORIZATION_TOKEN"),
    };
    let request =
        token.iter().fold(Request::get(url), |it, token| it.header("authorization", token));
    let request = request.body(Bytes::new()).map_err(|_| failed("has an invalid URL or token"))?;
    let until = Instant::now() + ATTEMPT_MAX;
    let mut answer = http.send(request.clone(), until).await;
    for _ in 1..CONTAINER_ATTEMPTS {
        let may_pass = |status: StatusCode| {
            status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS
        };
        if answer.as_ref().is_ok_and(|it| !may_pass(it.status()))
            || Instant::now() + CONTAINER_PAUSE >= until
        {
            break;
        }
        sleep(CONTAINER_PAUSE).await;
        answer = http.send(request.clone(), until).await;
    }
    let answer = answer.map_err(|error| super::sts::unreachable(url, &error))?;
    if !answer.status().is_success() {
        return Err(failed(&format!("answers {}", answer.status())));
    }
    session_in(answer.body()).map_err(|what| failed(&what))
}

fn may_get_token(url: &str) -> bool {
    let Ok(uri) = url.parse::<Uri>() else { return false };
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    is_https(url)
        || host == "localhost"
        || AGENTS.contains(&host)
        || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// An error never quotes the text, which may have a secret.
fn session_in(bytes: &[u8]) -> Result<Session, String> {
    let printed = text::decode(bytes).ok().and_then(|text| serde_json::from_str(&text).ok());
    let Printed { access_key_id, secret_access_key, session_token, expiration } =
        printed.ok_or("gives no JSON with AccessKeyId and SecretAccessKey")?;
    let expires = expiration.map(|text| text.parse::<Timestamp>()).transpose();
    let expires = expires.map_err(|_| "gives an Expiration that is no RFC 3339 timestamp")?;
    let key = AccessKey { id: access_key_id, secret: secret_access_key, session_token };
    Ok((key, expires.map(SystemTime::from)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_goes_in_plain_text_only_to_this_machine_or_its_agent() {
        for url in [
            "http://127.0.0.1:1/a",
            "http://[::1]/",
            "http://169.254.170.23/v1",
            "https://far.test",
        ] {
            assert!(may_get_token(url), "{url}");
        }
        for url in ["http://far.test", "http://10.0.0.1", "http://127.0.0.1@far.test", "no url"] {
            assert!(!may_get_token(url), "{url}");
        }
    }

    #[test]
    fn unusable_output_is_not_quoted() {
        for output in [
            r#"{"AccessKeyId":"hidden"}"#,
            r#"{"AccessKeyId":"a","SecretAccessKey":"b","Expiration":"hidden"}"#,
        ] {
            assert!(!session_in(output.as_bytes()).unwrap_err().contains("hidden"));
        }
    }
}
