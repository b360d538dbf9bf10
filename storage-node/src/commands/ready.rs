//! `storage-node ready`: the health check of an image that has no shell and no curl.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use http::Request;
use stator_kit::http::{ClientOptions, HttpClient};
use stator_kit::task::TaskOwner;
use tokio::time::Instant;

const TIMEOUT: Duration = Duration::from_secs(2);

/// Asks `/readyz` of the node whose ops port listens at `address`, and returns its answer.
///
/// # Errors
/// The node does not answer, or is not ready.
pub async fn run(mut address: SocketAddr) -> Result<String> {
    match address {
        SocketAddr::V4(_) if address.ip().is_unspecified() => {
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        SocketAddr::V6(_) if address.ip().is_unspecified() => {
            address.set_ip(Ipv6Addr::LOCALHOST.into());
        }
        SocketAddr::V4(_) | SocketAddr::V6(_) => {}
    }
    let client = HttpClient::new(ClientOptions::default(), &TaskOwner::new("ready"));
    let request = Request::get(format!("http://{address}/readyz")).body(Bytes::new())?;
    let answer = client.send(request, Instant::now() + TIMEOUT).await;
    let answer = answer.with_context(|| format!("no node answers at {address} (--ops-listen)"))?;
    let text = String::from_utf8_lossy(answer.body()).trim().to_owned();
    ensure!(answer.status().is_success(), text);
    Ok(text)
}
