//! Runs kubectl.

use std::ffi::OsString;
use std::io::{self, ErrorKind, IsTerminal as _};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use serde::Deserialize;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use super::Object;
use crate::config::KubernetesOptions;
use crate::output::shell_word;

/// Long enough for a login in the browser, which some kubeconfigs begin.
const CALL_MAX: Duration = Duration::from_secs(60);
/// Some ten thousand objects, or 100,000 long lines of a log.
const OUTPUT_BYTES_MAX: usize = 64 << 20;
const COMPLAINT_BYTES_MAX: usize = 4096;

#[derive(Clone, Debug)]
pub(crate) struct Kubectl {
    /// They choose the Kubernetes.
    flags: Vec<OsString>,
    namespace: Option<String>,
}

impl Kubectl {
    pub(super) fn new(options: &KubernetesOptions) -> Self {
        let KubernetesOptions { namespace, cluster: _, context, kubeconfig, pod: _ } = options;
        let mut flags = Vec::new();
        if let Some(path) = kubeconfig {
            let mut flag = OsString::from("--kubeconfig=");
            flag.push(path);
            flags.push(flag);
        }
        flags.extend(context.iter().map(|context| format!("--context={context}").into()));
        Self { flags, namespace: namespace.clone() }
    }

    pub(crate) fn in_namespace(&self, namespace: &str) -> Self {
        Self { flags: self.flags.clone(), namespace: Some(namespace.to_owned()) }
    }

    /// The flags as somebody would type them.
    pub(crate) fn shown_flags(&self) -> String {
        let flags = self.flags.iter().map(|flag| shell_word(&flag.to_string_lossy()));
        let namespace = self.namespace.iter().map(|name| format!("-n {}", shell_word(name)));
        flags.chain(namespace).collect::<Vec<_>>().join(" ")
    }

    /// Starts kubectl with pipes for its output. Dropping the child kills it.
    pub(crate) fn spawn(&self, arguments: &[&str]) -> Result<Child> {
        let mut command = Command::new("kubectl");
        command.args(&self.flags);
        command.args(self.namespace.iter().map(|name| format!("--namespace={name}")));
        // A login may ask questions on the terminal. A pipe may have the items of `put`.
        let input = if io::stdin().is_terminal() { Stdio::inherit() } else { Stdio::null() };
        command.args(arguments).stdin(input).stdout(Stdio::piped()).stderr(Stdio::piped());
        command.kill_on_drop(true).spawn().map_err(|error| match error.kind() {
            ErrorKind::NotFound => {
                anyhow!("kubectl is not on the PATH. Install it, or call `stator --endpoint URL`")
            }
            _ => anyhow!("kubectl cannot be started: {error}"),
        })
    }

    /// Runs kubectl to its end, and returns what it has printed.
    pub(crate) async fn run(&self, arguments: &[&str]) -> Result<Vec<u8>> {
        let call = arguments.iter().take(2).copied().collect::<Vec<_>>().join(" ");
        let mut child = self.spawn(arguments)?;
        let (output, errors) = (child.stdout.take(), child.stderr.take());
        let read = async {
            let mut printed = Vec::new();
            let mut output = output.context("no pipe")?.take(OUTPUT_BYTES_MAX as u64 + 1);
            output.read_to_end(&mut printed).await?;
            if printed.len() > OUTPUT_BYTES_MAX {
                bail!("kubectl {call} prints more than {} MiB", OUTPUT_BYTES_MAX >> 20);
            }
            Ok((printed, child.wait().await?))
        };
        let both = async { futures::try_join!(read, async { Ok(last_words(errors).await) }) };
        let Ok(outcome) = timeout(CALL_MAX, both).await else {
            bail!(
                "kubectl {call} has not answered in {} s. If it waits for a login, run `kubectl get pods` first",
                CALL_MAX.as_secs()
            );
        };
        let ((printed, status), complaint) = outcome?;
        if !status.success() {
            bail!("kubectl {call}: {complaint}");
        }
        Ok(printed)
    }

    pub(crate) async fn get(&self, arguments: &[&str]) -> Result<Object> {
        let arguments = [&["get"], arguments, &["--output=json"]].concat();
        let printed = Box::pin(self.run(&arguments)).await?;
        serde_json::from_slice(&printed).context("kubectl get has printed no JSON")
    }

    pub(crate) async fn list(&self, arguments: &[&str]) -> Result<Vec<Object>> {
        #[derive(Deserialize)]
        struct List {
            items: Vec<Object>,
        }
        let list = serde_json::from_value::<List>(self.get(arguments).await?.0);
        Ok(list.context("kubectl get has printed no list")?.items)
    }
}

/// Reads kubectl's standard error to its end, and returns the reason that it gives there.
pub(crate) async fn last_words(errors: Option<impl AsyncRead + Unpin>) -> String {
    let mut kept = Vec::new();
    if let Some(mut errors) = errors {
        while errors.read_buf(&mut kept).await.is_ok_and(|read| read > 0) {
            kept.drain(..kept.len().saturating_sub(COMPLAINT_BYTES_MAX));
        }
    }
    reason(&String::from_utf8_lossy(&kept))
}

/// The message for people, without the log lines that kubectl writes before it: `E0501 12:00:00.000000 …`.
fn reason(errors: &str) -> String {
    let is_logged = |line: &&str| {
        let date = line.strip_prefix(['E', 'W', 'I']).and_then(|rest| rest.get(..4));
        date.is_some_and(|date| date.bytes().all(|byte| byte.is_ascii_digit()))
    };
    let lines: Vec<&str> = errors.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    let last = lines.rsplit(is_logged).next().unwrap_or_default().join(" ");
    let last = if last.is_empty() { lines.last().copied() } else { Some(last.as_str()) };
    last.unwrap_or("it exited without a message").trim_start_matches("error: ").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_is_what_follows_the_log() {
        assert_eq!(reason("E0501 12:00:00.1 a\nE0501 12:00:00.2 b\nerror: no\nway\n"), "no way");
        assert_eq!(reason("E0501 12:00:00.1 a\n"), "E0501 12:00:00.1 a");
        assert_eq!(reason("Error from server (Forbidden)"), "Error from server (Forbidden)");
        assert_eq!(reason(""), "it exited without a message");
    }
}
