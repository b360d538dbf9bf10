//! `stator logs`: the logs of several pods as one, each line with the name of its pod.

use std::process::ExitCode;

use anyhow::{Context as _, Result, bail};
use futures::future::join_all;
use jiff::Timestamp;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::sync::mpsc;

use crate::config::LogsOptions;
use crate::kube::{Installation, Kubectl, Object, last_words};
use crate::output::{print, say};
use crate::target::Target;

/// A longer line is printed as several.
const LINE_BYTES_MAX: u64 = 64 * 1024;
/// Lines that wait for standard output. Beyond them kubectl waits.
const WAITING_MAX: usize = 256;

/// The exit code is 1 if the log of any pod is missing.
pub(crate) async fn run(target: &Target, options: LogsOptions) -> Result<ExitCode> {
    let LogsOptions { pods, follow, tail, since, previous } = options;
    let installation = target.installation.as_ref().context(
        "logs come from Kubernetes: add --namespace. Elsewhere a node writes its log to standard \
         error, and under systemd `journalctl` shows it",
    )?;
    let pods = find(installation, &pods).await?;
    let mut flags = vec![format!("--tail={tail}")];
    flags.extend(since.map(|age| format!("--since={age}")));
    flags.extend(previous.then(|| "--previous".to_owned()));
    flags.push(if follow { "--follow" } else { "--timestamps" }.to_owned());
    let width = pods.iter().map(|pod| pod.name().len()).max().unwrap_or(0);
    let source = |pod: &Object| Source {
        kubectl: installation.kubectl.in_namespace(pod.namespace()),
        pod: pod.name().to_owned(),
        prefix: if pods.len() > 1 { format!("{:width$}  ", pod.name()) } else { String::new() },
        flags: flags.iter().cloned().chain(pod.container_flag()).collect(),
    };
    let sources: Vec<Source> = pods.iter().map(source).collect();
    let is_whole = if follow { print_on(&sources).await? } else { print_sorted(&sources).await? };
    Ok(if is_whole { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn find(installation: &Installation, wanted: &[String]) -> Result<Vec<Object>> {
    let cache_pods =
        async || installation.cache_objects("pods", &installation.caches().await?).await;
    let mut found: Vec<Object> = Vec::new();
    for word in wanted {
        let pods = match word.as_str() {
            "storage" => installation.storage_objects("pods").await?,
            "cache" => cache_pods().await?,
            "operator" => installation.operator_pods().await?,
            name => {
                let mut pods = installation.storage_objects("pods").await?;
                // Whoever names a storage pod may have no right to see the others.
                pods.extend(cache_pods().await.unwrap_or_default());
                pods.extend(installation.operator_pods().await.unwrap_or_default());
                let names = pods.iter().map(Object::name).collect::<Vec<_>>().join(", ");
                pods.retain(|pod| pod.name() == name);
                if pods.is_empty() {
                    bail!(
                        "there is no pod {name:?}. Choose from storage, cache, operator, {names}"
                    );
                }
                pods
            }
        };
        if pods.is_empty() {
            bail!("there are no {word} pods");
        }
        found.retain(|known| !pods.iter().any(|pod| pod.name() == known.name()));
        found.extend(pods);
    }
    Ok(found)
}

/// The log of one pod.
struct Source {
    kubectl: Kubectl,
    pod: String,
    prefix: String,
    flags: Vec<String>,
}

impl Source {
    fn arguments(&self) -> Vec<&str> {
        ["logs", &self.pod].into_iter().chain(self.flags.iter().map(String::as_str)).collect()
    }

    /// It has no deadline: the user ends it. Returns whether the log has ended without an error.
    async fn follow(&self, lines: mpsc::Sender<String>) -> Result<bool> {
        let mut child = self.kubectl.spawn(&self.arguments())?;
        let mut output = BufReader::new(child.stdout.take().context("no pipe")?);
        let read = async {
            let mut line = Vec::new();
            while (&mut output).take(LINE_BYTES_MAX).read_until(b'\n', &mut line).await? > 0 {
                let text = String::from_utf8_lossy(&line);
                lines.send(format!("{}{}\n", self.prefix, text.trim_end())).await?;
                line.clear();
            }
            anyhow::Ok(())
        };
        let (read, complaint) = futures::join!(read, last_words(child.stderr.take()));
        read?;
        let is_whole = child.wait().await?.success();
        say(&format!("{}: {}", self.pod, if is_whole { "the log has ended" } else { &complaint }));
        Ok(is_whole)
    }
}

async fn print_on(sources: &[Source]) -> Result<bool> {
    let (sender, mut lines) = mpsc::channel::<String>(WAITING_MAX);
    let followed = sources.iter().map(|source| source.follow(sender.clone()));
    let followed = futures::future::try_join_all(followed.collect::<Vec<_>>());
    drop(sender);
    let printed = async {
        while let Some(line) = lines.recv().await {
            print(&line).await?;
        }
        Ok(())
    };
    let (are_whole, ()) = futures::try_join!(followed, printed)?;
    Ok(!are_whole.contains(&false))
}

async fn print_sorted(sources: &[Source]) -> Result<bool> {
    let asked = sources.iter().map(async |source| source.kubectl.run(&source.arguments()).await);
    let mut logs = Vec::new();
    for (source, log) in sources.iter().zip(join_all(asked).await) {
        match log {
            Ok(log) => {
                logs.push((source.prefix.as_str(), String::from_utf8_lossy(&log).into_owned()))
            }
            Err(error) => say(&format!("error: {error:#}")),
        }
    }
    print(&merged(&logs)).await?;
    Ok(logs.len() == sources.len())
}

/// The lines of logs in the order of the times that kubectl has put in front of them. Each gets the prefix of its log instead.
fn merged(logs: &[(&str, String)]) -> String {
    let mut lines = Vec::new();
    for (prefix, log) in logs {
        let mut latest = Timestamp::MIN;
        for line in log.lines() {
            let stamped =
                line.split_once(' ').and_then(|(time, text)| Some((time.parse().ok()?, text)));
            let (time, text) = stamped.unwrap_or((latest, line));
            // The lines of one pod keep their order, also when its clock steps back.
            latest = latest.max(time);
            lines.push((latest, format!("{prefix}{text}\n")));
        }
    }
    lines.sort_by_key(|(time, _)| *time);
    lines.into_iter().map(|(_, line)| line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_are_merged_by_time_and_each_keeps_its_order() {
        let a = "2026-05-01T12:00:01.5Z one\nwithout a time\n2026-05-01T12:00:00Z earlier\n";
        let b = "2026-05-01T14:00:01+02:00 first\n2026-05-01T12:00:02Z last\n";
        assert_eq!(
            merged(&[("a ", a.to_owned()), ("b ", b.to_owned())]),
            "b first\na one\na without a time\na earlier\nb last\n"
        );
    }
}
