//! The calls PutRecords of Kinesis and PutRecordBatch of Firehose.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::{Request, Response, StatusCode, Uri};
use serde::Deserialize;
use serde_json::{Value, json};
use stator_client::signed::{self, ErrorBody};
use stator_client::with_causes;
use stator_kit::clock::{SystemWallClock, WallClock as _};
use stator_kit::http::{ClientOptions, HttpClient, Proxies};
use stator_kit::sigv4::{AccessKey, Secret, Signer};
use stator_kit::task::TaskOwner;
use stator_kit::tls::ALPN_HTTP1;

use crate::target::endpoint::parse_url;
use crate::target::secret::{self, Followed};
use crate::target::{Failure, KinesisConfig};

/// Both services take a record of this size. Only a Kinesis stream can be set to take larger ones.
pub(super) const RECORD_BYTES_MAX: usize = 1_000_000;
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Which of the two services a target calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::target) enum Api {
    Kinesis,
    Firehose,
}

/// One record of a call.
pub(super) struct Entry {
    /// Firehose gets none.
    pub(super) partition_key: String,
    pub(super) data: Bytes,
}

/// A client for one stream of Kinesis or Firehose. It reads its access key again when the files change.
pub(super) struct Service {
    pub(super) api: Api,
    client: HttpClient,
    url: Uri,
    /// The member of a request that names the stream, and its value.
    stream: (&'static str, String),
    signer: Followed<Signer>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Answer {
    #[serde(alias = "RequestResponses")]
    records: Vec<Outcome>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Outcome {
    error_code: Option<String>,
}

impl Api {
    /// Returns the service's name in signatures, host names and ARNs.
    fn name(self) -> &'static str {
        match self {
            Self::Kinesis => "kinesis",
            Self::Firehose => "firehose",
        }
    }

    fn operation(self) -> &'static str {
        match self {
            Self::Kinesis => "Kinesis_20131202.PutRecords",
            Self::Firehose => "Firehose_20150804.PutRecordBatch",
        }
    }
}

impl Service {
    pub(super) async fn open(api: Api, config: &KinesisConfig, tasks: &TaskOwner) -> Result<Self> {
        let (stream, region_of_arn) = stream_of(api, &config.stream)?;
        let region = region_of_arn.or(config.region.as_deref());
        let region = region.context("Region is missing, and Stream is no ARN")?.to_owned();
        ensure!(
            config.region.as_ref().is_none_or(|given| *given == region),
            "Region is not the Region of the ARN in Stream"
        );
        let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
        let usual = format!("https://{}.{region}.{domain}", api.name());
        let url = config.endpoint.as_ref().map_or(&usual, |url| &url.0);
        let url = parse_url(url).context("Endpoint")?;
        let has_tls = url.scheme_str() == Some("https");
        ensure!(has_tls || config.tls_dir.is_none(), "TlsDir needs an Endpoint with https://");
        let tls = has_tls.then(|| secret::tls(config.tls_dir.as_deref(), &[ALPN_HTTP1], tasks));
        let options = ClientOptions {
            connect_timeout: Duration::from_secs(5),
            tls: tls.transpose()?,
            proxies: Proxies::of_environment(),
            ..ClientOptions::default()
        };
        let has_folder = config.credentials_dir.is_some();
        let signer = Followed::start([config.credentials_dir.clone()], tasks, move |[files]| {
            let part = |name: &str| match has_folder {
                true => files.get(name).cloned(),
                false => std::env::var(name).ok(),
            };
            Ok(Signer::new(key_of(part)?, &region, api.name()))
        });
        let signer = signer.await?;
        Ok(Self { api, client: HttpClient::new(options, tasks), url, stream, signer })
    }

    /// Sends one call, and returns for each entry whether the service has stored it.
    ///
    /// # Errors
    /// The call has failed as a whole. The service may have stored any of its entries.
    pub(super) async fn put(
        &self,
        entries: &[&Entry],
    ) -> Result<Vec<Result<(), Failure>>, Failure> {
        let answer = self.call(entries).await?;
        if !answer.status().is_success() {
            return Err(self.refusal(&answer, entries));
        }
        let outcomes = serde_json::from_slice::<Answer>(answer.body()).map(|it| it.records).ok();
        let outcomes = outcomes.filter(|outcomes| outcomes.len() == entries.len());
        let outcomes = outcomes.ok_or_else(|| self.unavailable("something else than its API"))?;
        let result = |outcome: Outcome| match outcome.error_code {
            Some(code) => Err(self.unavailable(&code)),
            None => Ok(()),
        };
        Ok(outcomes.into_iter().map(result).collect())
    }

    async fn call(&self, entries: &[&Entry]) -> Result<Response<Bytes>, Failure> {
        let record = |entry: &&Entry| {
            let data = BASE64_STANDARD.encode(&entry.data);
            match self.api {
                Api::Kinesis => json!({"Data": data, "PartitionKey": entry.partition_key}),
                Api::Firehose => json!({"Data": data}),
            }
        };
        let (member, stream) = &self.stream;
        let body =
            json!({*member: stream, "Records": Value::from_iter(entries.iter().map(record))});
        let request = Request::post(self.url.clone())
            .header("content-type", "application/x-amz-json-1.1")
            .header("x-amz-target", self.api.operation());
        let (body, signer) = (body.to_string().into(), self.signer.current());
        let now = SystemWallClock.now();
        let answer = signed::send(&self.client, request, body, Some(&signer), now, CALL_TIMEOUT);
        answer.await.map_err(|error| {
            Failure::Unavailable(format!("{}: {}", self.api.name(), with_causes(&error)))
        })
    }

    /// Only the size can be a record's fault. Giving up records would not mend a missing stream or permission.
    fn refusal(&self, answer: &Response<Bytes>, entries: &[&Entry]) -> Failure {
        // The message may quote a record.
        let ErrorBody { code, .. } = ErrorBody::parse(answer.body());
        let is_invalid = answer.status() == StatusCode::PAYLOAD_TOO_LARGE
            || ["ValidationException", "InvalidArgumentException"].contains(&code.as_str());
        match entries {
            [Entry { data, .. }] if is_invalid && data.len() > RECORD_BYTES_MAX => {
                let name = self.api.name();
                Failure::Rejected(format!("{name} refuses a record of {} bytes", data.len()))
            }
            _ if code.is_empty() => self.unavailable(answer.status().as_str()),
            _ => self.unavailable(&code),
        }
    }

    fn unavailable(&self, answer: &str) -> Failure {
        Failure::Unavailable(format!("{} answers {answer} for {}", self.api.name(), self.stream.1))
    }
}

/// Returns the member of a request that names `stream`, with its value, and the Region if `stream` is an ARN.
fn stream_of(api: Api, stream: &str) -> Result<((&'static str, String), Option<&str>)> {
    let (name, region) = match Vec::from_iter(stream.splitn(6, ':')).as_slice() {
        ["arn", _, service, region, _, resource] if *service == api.name() => {
            (resource.split_once('/').map_or("", |(_, name)| name), Some(*region))
        }
        _ => (stream, None),
    };
    let is_legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    ensure!(
        (1..=128).contains(&name.len()) && name.chars().all(is_legal),
        "Stream must be the name or the ARN of a stream of {}",
        api.name()
    );
    let member = match (api, region) {
        // The ARN also reaches a stream of another account.
        (Api::Kinesis, Some(_)) => ("StreamARN", stream.to_owned()),
        (Api::Kinesis, None) => ("StreamName", name.to_owned()),
        (Api::Firehose, _) => ("DeliveryStreamName", name.to_owned()),
    };
    Ok((member, region))
}

/// Returns the key whose parts `part` finds by the names of their variables.
fn key_of(part: impl Fn(&str) -> Option<String>) -> Result<AccessKey> {
    let optional = |name| part(name).filter(|text| !text.is_empty());
    let required = |name| optional(name).with_context(|| format!("CredentialsDir needs {name}"));
    Ok(AccessKey {
        session_token: optional("AWS_SESSION_TOKEN").map(Secret::new),
        ..AccessKey::new(required("AWS_ACCESS_KEY_ID")?, required("AWS_SECRET_ACCESS_KEY")?)
    })
}
