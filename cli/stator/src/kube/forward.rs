//! Ports of this machine that lead to a storage pod.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use stator_kit::task::TaskOwner;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::process::Child;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::{Kubectl, last_words};

const API_PORT: u16 = 8000;
const ADMIN_PORT: u16 = 7001;
const OPEN_MAX: Duration = Duration::from_secs(15);
/// kubectl names its ports in its first lines.
const GREETING_BYTES_MAX: u64 = 64 * 1024;

/// A running `kubectl port-forward`. Dropping it kills the process.
pub(crate) struct PortForward {
    pub(crate) pod: String,
    pub(crate) api_port: u16,
    pub(crate) admin_port: u16,
    _child: Child,
    /// Arrives when the process ends.
    complaint: oneshot::Receiver<String>,
}

impl PortForward {
    /// It forwards both ports, because the admin port of older releases does not answer the DynamoDB API.
    pub(super) async fn open(kubectl: &Kubectl, pod: &str, tasks: &TaskOwner) -> Result<Self> {
        let (api, admin) = (format!(":{API_PORT}"), format!(":{ADMIN_PORT}"));
        let object = format!("pod/{pod}");
        let mut child =
            kubectl.spawn(&["port-forward", &object, &api, &admin, "--address=127.0.0.1"])?;
        let mut complaint = tasks.spawn_with_result("kubectl", last_words(child.stderr.take()));
        let mut output = BufReader::new(child.stdout.take().context("no pipe")?);
        let greeting = async {
            let mut lines = (&mut output).take(GREETING_BYTES_MAX).lines();
            let (mut api_port, mut admin_port) = (None, None);
            while let Ok(Some(line)) = lines.next_line().await {
                api_port = api_port.or_else(|| local_port(&line, API_PORT));
                admin_port = admin_port.or_else(|| local_port(&line, ADMIN_PORT));
                if let Some(ports) = api_port.zip(admin_port) {
                    return Ok(ports);
                }
            }
            Err((&mut complaint).await.unwrap_or_default())
        };
        let (api_port, admin_port) = match timeout(OPEN_MAX, greeting).await {
            Ok(Ok(ports)) => ports,
            Ok(Err(complaint)) => bail!("kubectl port-forward {object}: {complaint}"),
            Err(_) => bail!("kubectl port-forward {object}: no port in {} s", OPEN_MAX.as_secs()),
        };
        // kubectl prints a line for each connection, and would stop if nobody read it.
        tasks.spawn_background("kubectl", async move {
            tokio::io::copy(&mut output, &mut tokio::io::sink()).await.ok();
        });
        Ok(Self { pod: pod.to_owned(), api_port, admin_port, _child: child, complaint })
    }

    /// Waits until kubectl ends, as it does when the pod is gone. It must not be called again afterwards.
    pub(crate) async fn ended(&mut self) -> anyhow::Error {
        let complaint = (&mut self.complaint).await.unwrap_or_default();
        anyhow!("the port-forward to {} has ended: {complaint}. Run the command again", self.pod)
    }
}

/// Reads "Forwarding from 127.0.0.1:41234 -> 8000".
fn local_port(line: &str, remote: u16) -> Option<u16> {
    let (here, there) = line.strip_prefix("Forwarding from 127.0.0.1:")?.split_once(" -> ")?;
    here.parse().ok().filter(|_| there.trim().parse() == Ok(remote))
}
