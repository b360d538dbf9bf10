//! Temporary keys for the role of a pod.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use http::Request;
use jiff::Timestamp;
use stator_kit::http::HttpClient;
use stator_kit::sigv4::{AccessKey, Secret};
use stator_kit::task::boxed;
use stator_kit::text::{read, trimmed};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::{FILE_BYTES_MAX, variable};
use crate::query::{FORM, Xml, form};
use crate::{ATTEMPT_MAX, CallError};

const ACTION: &str = "AssumeRoleWithWebIdentity";
/// More than the 15 minutes by which the clocks of client and server may differ. A session lasts an hour.
const RENEWAL_MARGIN: Duration = Duration::from_secs(20 * 60);

/// A role that the client assumes with a web identity token, and its current session.
pub struct Role {
    /// The URL of STS, which gets the token.
    pub endpoint: String,
    arn: String,
    session_name: String,
    token_file: PathBuf,
    /// The key and its expiry. The lock is held during a renewal, so that parallel calls share one.
    session: Mutex<Option<(AccessKey, SystemTime)>>,
}

impl Role {
    /// The token goes only where an SDK would send it. Without an endpoint for STS it is meant for Amazon, and stays unused.
    pub fn of_environment() -> Option<Self> {
        Some(Self {
            endpoint: variable("AWS_ENDPOINT_URL_STS").or_else(|| variable("AWS_ENDPOINT_URL"))?,
            arn: variable("AWS_ROLE_ARN")?,
            session_name: variable("AWS_ROLE_SESSION_NAME").unwrap_or_else(|| "stator".to_owned()),
            token_file: variable("AWS_WEB_IDENTITY_TOKEN_FILE")?.into(),
            session: Mutex::default(),
        })
    }

    /// The key of the session. STS is asked for a new one if there is none, or it expires soon.
    #[boxed]
    pub async fn key(&self, http: &HttpClient, now: SystemTime) -> Result<AccessKey, CallError> {
        let mut session = self.session.lock().await;
        if let Some((key, expires)) = &*session
            && now + RENEWAL_MARGIN < *expires
        {
            return Ok(key.clone());
        }
        Ok(session.insert(Box::pin(self.assume(http)).await?).0.clone())
    }

    async fn assume(&self, http: &HttpClient) -> Result<(AccessKey, SystemTime), CallError> {
        let Self { endpoint, arn, session_name, token_file, .. } = self;
        let token = read(token_file, FILE_BYTES_MAX).map_err(|error| {
            CallError::Declined(format!(
                "AWS_WEB_IDENTITY_TOKEN_FILE {}: {error}",
                token_file.display()
            ))
        })?;
        let members = [
            ("RoleArn", arn.as_str()),
            ("RoleSessionName", session_name),
            ("WebIdentityToken", trimmed(&token)),
        ];
        let request = Request::post(endpoint)
            .header("content-type", FORM)
            .body(form(ACTION, "2011-06-15", &members))
            .map_err(|_| {
                CallError::Declined(format!("the STS endpoint {endpoint:?} is not a URL"))
            })?;
        let answer = http.send(request, Instant::now() + ATTEMPT_MAX).await;
        let answer = answer.map_err(|error| CallError::unreachable(endpoint, &error))?;
        session_in(&Xml::of(&answer, ACTION, endpoint)?)
            .ok_or_else(|| CallError::Declined(format!("{endpoint} returned no key for {arn}")))
    }
}

fn session_in(xml: &Xml) -> Option<(AccessKey, SystemTime)> {
    let key = AccessKey {
        session_token: Some(Secret::new(xml.text("SessionToken")?)),
        ..AccessKey::new(xml.text("AccessKeyId")?, xml.text("SecretAccessKey")?)
    };
    Some((key, xml.text("Expiration")?.parse::<Timestamp>().ok()?.into()))
}
