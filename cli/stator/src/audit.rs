//! `stator audit verify`.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, Result, ensure};
use stator_admin_api::text::counted;
use stator_audit::{Verdict, Verifier};

use crate::config::{AuditCommand, Output, VerifyOptions};
use crate::exit_code::NO;
use crate::output::{harmless_lines, print, print_json};

/// Prints the chains and their problems. Exits with [`NO`] if there are problems.
pub(crate) async fn run(AuditCommand::Verify(options): &AuditCommand) -> Result<ExitCode> {
    let VerifyOptions { directory, allow_unchained, output } = options;
    let folder = directory.clone();
    let mut verdict = stator_kit::task::blocking::spawn(move || verify(&folder)).await??;
    if let Some(first) = verdict.unchained.first().filter(|_| !allow_unchained) {
        verdict.problems.push(format!(
            "no chain has {}, such as {first}. If release 0.3 wrote them, add --allow-unchained",
            counted(verdict.unchained.len(), "file")
        ));
    }
    match output {
        Output::Json => print_json(&verdict).await?,
        Output::Table => print(&harmless_lines(&text(&verdict))).await?,
    }
    Ok(if verdict.problems.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(NO) })
}

fn verify(root: &Path) -> Result<Verdict> {
    let (mut verifier, mut folders, mut files) =
        (Verifier::default(), vec![root.to_owned()], Vec::<PathBuf>::new());
    let mut unpacked = Vec::new();
    while let Some(folder) = folders.pop() {
        let shown = || folder.display().to_string();
        for entry in fs::read_dir(&folder).with_context(shown)? {
            let entry = entry.with_context(shown)?;
            if entry.file_type().with_context(shown)?.is_dir() {
                folders.push(entry.path());
            } else if entry.file_name().to_string_lossy().ends_with(".jsonl.gz") {
                files.push(entry.path());
            } else if entry.file_name().to_string_lossy().ends_with(".jsonl") {
                let path = entry.path();
                unpacked.push(format!("{} was unpacked, and cannot be verified", path.display()));
            }
        }
    }
    ensure!(
        !files.is_empty(),
        "{} has no audit files, whose names end with .jsonl.gz",
        root.display()
    );
    files.sort();
    for path in files {
        let file = File::open(&path).with_context(|| path.display().to_string())?;
        verifier.add(&path.strip_prefix(root).unwrap_or(&path).to_string_lossy(), file);
    }
    let mut verdict = verifier.finish();
    verdict.problems.extend(unpacked);
    Ok(verdict)
}

fn text(verdict: &Verdict) -> String {
    let chains = verdict.chains.iter().map(|chain| {
        let end = if chain.is_ended { "ended" } else { "open" };
        let files = counted(chain.files, "file");
        format!("chain {}: {end}, {files}, from {} to {}", chain.id, chain.first, chain.last)
    });
    let problems = verdict.problems.iter().map(|problem| format!("problem: {problem}"));
    let mut lines: Vec<_> = chains.chain(problems).collect();
    if verdict.problems.is_empty() {
        lines.extend(verdict.unchained.iter().map(|path| format!("not verified: {path}")));
        lines.push(
            "No file of these chains was changed, and none is missing within them.".to_owned(),
        );
    }
    if verdict.chains.iter().any(|chain| !chain.is_ended) {
        lines.push(
            "An open chain can lack its newest files: its process still runs, was killed, or somebody has removed them. \
             The log of the process shows whether it has ended the chain."
                .to_owned(),
        );
    }
    lines.join("\n") + "\n"
}
