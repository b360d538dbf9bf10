//! `stator report`: one file with what somebody needs who helps with a cluster.
//!
//! It reads no item and lists no Secret. What else could have a secret passes [`redact`]. A part that cannot be had does not stop
//! the others: a report is wanted most when little works.

mod kubernetes;
mod redact;

use std::io::{self, IsTerminal as _};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context as _, Result, bail};
use jiff::Timestamp;
use serde::Serialize;
use stator_client::RetryPolicy;
use stator_kit::clock::{SystemWallClock, WallClock as _};
use stator_kit::sigv4::AccessKey;

use crate::config::ReportOptions;
use crate::destination::{Destination, Out};
use crate::output::{counted, harmless_lines, say};
use crate::overview::{Details, Seen};
use crate::table;
use crate::target::Target;

/// The files of a report, before they are redacted.
#[derive(Default)]
struct Contents {
    files: Vec<(String, String)>,
    /// What could not be had, and why.
    missing: Vec<String>,
}

pub(crate) async fn run(target: &Target, options: ReportOptions) -> Result<ExitCode> {
    let ReportOptions { out, force } = options;
    let now = Timestamp::try_from(SystemWallClock.now())?;
    let folder = format!("stator-report-{}", now.strftime("%Y%m%d-%H%M%S"));
    let path = out.unwrap_or_else(|| PathBuf::from(format!("{folder}.tar.gz")));
    let is_piped = path.as_os_str() == "-";
    if is_piped && io::stdout().is_terminal() {
        bail!("a report is a binary archive: redirect the output, or name a file");
    }
    let destination = Destination::open(Some(path.clone()), force)?;
    let (mut contents, key) = Box::pin(collect(target)).await?;
    let missing = contents.missing.iter().map(|line| format!("{line}\n")).collect::<String>();
    let about = format!("stator {}\n{now:.0}\n", env!("CARGO_PKG_VERSION"));
    contents.files.extend([("about.txt".to_owned(), about), ("missing.txt".to_owned(), missing)]);
    let Contents { files, missing } = contents;
    let count = counted(files.len(), "file");
    let files = files.into_iter().map(move |(name, text)| {
        (format!("{folder}/{name}"), harmless_lines(&redact::text(&text, key.as_ref())))
    });
    let out = destination.writer(true)?;
    let packed = target.tasks.spawn_blocking("pack", move || pack(files, now, out));
    packed.await?.with_context(|| path.display().to_string())?;
    destination.publish()?;
    let place = if is_piped { "the report".to_owned() } else { path.display().to_string() };
    say(&format!(
        "{place} has {count}. It contains table and attribute names, but no Secret, key or item"
    ));
    for line in missing {
        say(&format!("missing: {line}"));
    }
    Ok(ExitCode::SUCCESS)
}

/// Also returns the key that it has signed with.
async fn collect(target: &Target) -> Result<(Contents, Option<AccessKey>)> {
    let link = match target.link(RetryPolicy::Short).await {
        Err(error) if target.installation.is_none() => return Err(error),
        link => link,
    };
    let described = async {
        let link = link.as_ref().map_err(|error| anyhow::anyhow!("{error:#}"))?;
        table::describe_all(&link.api).await
    };
    let (seen, described) = futures::join!(Seen::look(target, link.as_ref()), described);
    let (seen, described) = match (seen, described) {
        (Err(error), Err(_)) => return Err(error),
        both => both,
    };
    let mut contents = Contents::default();
    contents.add_json("tables.json", described);
    match seen {
        Ok(seen) => {
            contents.add_status(&seen, target);
            if let Some((installation, objects)) = target.installation.as_ref().zip(seen.kubernetes)
            {
                kubernetes::collect(&mut contents, installation, objects).await;
            }
        }
        Err(error) => contents.add("status.txt", Err(error.context("add --admin URL"))),
    }
    if target.installation.is_none() {
        contents.missing.push("logs: outside Kubernetes, add the nodes' logs yourself".to_owned());
    }
    let key = match link {
        Ok(link) => link.api.key().await.ok(),
        Err(_) => target.fixed_key().await,
    };
    Ok((contents, key))
}

impl Contents {
    fn add(&mut self, name: &str, text: Result<String>) {
        match text {
            Ok(text) => self.files.push((name.to_owned(), text)),
            Err(error) => self.missing.push(format!("{name}: {error:#}")),
        }
    }

    fn add_json(&mut self, name: &str, value: Result<impl Serialize>) {
        self.add(name, value.and_then(|value| Ok(serde_json::to_string_pretty(&value)? + "\n")));
    }

    fn add_status(&mut self, seen: &Seen, target: &Target) {
        let commands = target.commands();
        self.add(
            "status.txt",
            Ok(seen.text(&commands, Details { groups: true, space: true, hits: true })),
        );
        self.add_json("status.json", Ok(seen.json(&commands)));
        let Some(metrics) = &seen.metrics else {
            let reason = "metrics: the node returned none; use GET /metrics on each ops port";
            return self.missing.push(reason.to_owned());
        };
        for (folder, processes) in [("nodes", &metrics.nodes), ("caches", &metrics.caches)] {
            for process in processes {
                let name = format!("metrics/{folder}/{}.txt", file_name(&process.name));
                let problem = || process.problem.clone().unwrap_or_default();
                self.add(&name, process.metrics.clone().with_context(problem));
            }
        }
    }
}

/// A name from a server, as a part of a path that stays in its folder on every system.
fn file_name(name: &str) -> String {
    name.replace(|c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c), "_")
}

fn pack(files: impl Iterator<Item = (String, String)>, now: Timestamp, out: Out) -> Result<()> {
    let mut archive = tar::Builder::new(out);
    for (path, text) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o644);
        header.set_mtime(u64::try_from(now.as_second()).unwrap_or(0));
        archive.append_data(&mut header, path, text.as_bytes())?;
    }
    Ok(archive.into_inner()?.finish()?)
}
