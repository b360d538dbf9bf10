//! One connection to a broker, with one request at a time.

use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::{BufMut as _, Bytes, BytesMut};
use kafka_protocol::messages::{
    ApiKey, ApiVersionsRequest, RequestHeader, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use kafka_protocol::protocol::{Encodable, StrBytes};
use stator_kit::http::dial;
use stator_kit::tls::ReloadingClientConfig;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use super::response;
use super::sasl::{Credentials, Scram};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const CALL_TIMEOUT: Duration = Duration::from_secs(20);
/// The metadata of a topic with 100,000 partitions fits.
const RESPONSE_BYTES_MAX: usize = 8 * 1024 * 1024;

/// A call, and the versions of it that [`response`] reads. They are those without tagged fields, which brokers have since Kafka 1.0.
pub(super) struct Api {
    key: ApiKey,
    versions: RangeInclusive<i16>,
}

pub(super) const PRODUCE: Api = Api { key: ApiKey::Produce, versions: 3..=8 };
pub(super) const METADATA: Api = Api { key: ApiKey::Metadata, versions: 4..=8 };
const API_VERSIONS: Api = Api { key: ApiKey::ApiVersions, versions: 0..=0 };
const SASL_HANDSHAKE: Api = Api { key: ApiKey::SaslHandshake, versions: 1..=1 };
const SASL_AUTHENTICATE: Api = Api { key: ApiKey::SaslAuthenticate, versions: 0..=1 };

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// It must be dropped after a call that has failed or was cancelled.
pub(super) struct Connection {
    stream: Box<dyn Stream>,
    /// The versions of each call that the broker has.
    offered: Vec<(i16, RangeInclusive<i16>)>,
    correlation_id: i32,
}

impl Connection {
    pub(super) async fn open(
        broker: &str,
        tls: Option<&ReloadingClientConfig>,
        credentials: Option<&Credentials>,
    ) -> Result<Self> {
        let scheme = if tls.is_some() { "https" } else { "http" };
        let uri = format!("{scheme}://{broker}").parse()?;
        let stream = Box::new(dial(uri, tls, CONNECT_TIMEOUT).await?);
        let offered = vec![(API_VERSIONS.key as i16, API_VERSIONS.versions)];
        let mut connection = Self { stream, offered, correlation_id: 0 };
        let request = ApiVersionsRequest::default();
        connection.offered = connection.call(&API_VERSIONS, &request, response::versions).await?;
        if let Some(credentials) = credentials {
            connection.authenticate(credentials).await.context("SASL")?;
        }
        Ok(connection)
    }

    pub(super) async fn call<T>(
        &mut self,
        api: &Api,
        request: &(impl Encodable + Sync),
        decode: fn(Bytes, i16) -> Result<T>,
    ) -> Result<T> {
        let version = self.version(api)?;
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let header = RequestHeader::default()
            .with_request_api_key(api.key as i16)
            .with_request_api_version(version)
            .with_correlation_id(self.correlation_id)
            .with_client_id(Some(StrBytes::from_static_str("stator")));
        let header_version = api.key.request_header_version(version);
        let size = header.compute_size(header_version)? + request.compute_size(version)?;
        let mut frame = BytesMut::with_capacity(4 + size);
        frame.put_i32(i32::try_from(size)?);
        header.encode(&mut frame, header_version)?;
        request.encode(&mut frame, version)?;
        let answer = tokio::time::timeout(CALL_TIMEOUT, self.exchange(&frame)).await;
        decode(answer.ok().with_context(|| format!("no answer within {CALL_TIMEOUT:?}"))??, version)
    }

    /// The highest version that both sides have.
    fn version(&self, api: &Api) -> Result<i16> {
        let offered = self.offered.iter().find(|(key, _)| *key == api.key as i16);
        offered
            .and_then(|(_, offered)| api.versions.clone().rfind(|ours| offered.contains(ours)))
            .with_context(|| format!("it has no version of {:?} in {:?}", api.key, api.versions))
    }

    async fn exchange(&mut self, frame: &[u8]) -> Result<Bytes> {
        self.stream.write_all(frame).await?;
        self.stream.flush().await?;
        let size = self.stream.read_u32().await.context(
            "it closed the connection, as it also does if the listener needs TLS or SASL",
        )?;
        let size = usize::try_from(size)?;
        ensure!(
            (4..=RESPONSE_BYTES_MAX).contains(&size),
            "the answer is not Kafka's; does the listener need TLS?"
        );
        let id = self.stream.read_i32().await?;
        ensure!(id == self.correlation_id, "the answer belongs to another request");
        let mut body = vec![0; size - 4];
        self.stream.read_exact(&mut body).await?;
        Ok(body.into())
    }

    async fn authenticate(&mut self, credentials: &Credentials) -> Result<()> {
        let mechanism = StrBytes::from_static_str(credentials.mechanism.name());
        let handshake = SaslHandshakeRequest::default().with_mechanism(mechanism);
        self.call(&SASL_HANDSHAKE, &handshake, response::handshake).await?;
        let nonce = uuid::Uuid::new_v4().simple().to_string();
        let Some(scram) = Scram::new(credentials, nonce) else {
            return self.sasl_step(credentials.plain()).await.map(drop);
        };
        let challenge = self.sasl_step(scram.first_message()).await?;
        let (proof, signature) = scram.final_message(&challenge)?;
        let answer = self.sasl_step(proof).await?;
        ensure!(answer.split(',').next() == Some(&*signature), "it does not know the password");
        Ok(())
    }

    async fn sasl_step(&mut self, message: String) -> Result<String> {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
        self.call(&SASL_AUTHENTICATE, &request, response::authentication).await
    }
}
