//! Runs `cargo test`, which needs no installation. Adds what it lacks: a deadline and a JUnit report.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use crate::process::cargo;
use crate::test_build;

/// The run has hung if no test ends for this long.
const SILENCE_MAX: Duration = Duration::from_secs(600);

/// Runs the tests of these packages, or without any those of the product.
pub(super) fn run(packages: &[&str], report: &Path) -> Result<()> {
    test_build::build()?;
    let mut tests = cargo(&["test", "--locked", "--no-fail-fast"]);
    tests.args(packages.iter().map(|package| format!("--package={package}")));
    follow(&mut tests, SILENCE_MAX, report)
}

fn follow(tests: &mut Command, silence_max: Duration, report: &Path) -> Result<()> {
    let mut child = tests.stdout(Stdio::piped()).spawn().context("cannot start cargo")?;
    let output = BufReader::new(child.stdout.take().expect("the output is piped"));
    let (sender, lines) = sync_channel(64);
    // Not joined, because a test that hangs keeps the pipe open. The thread ends with the phase's process.
    std::thread::spawn(move || {
        output.split(b'\n').map_while(Result::ok).try_for_each(|line| sender.send(line))
    });
    let mut cases = String::new();
    let end = loop {
        let line = match lines.recv_timeout(silence_max) {
            Ok(line) => String::from_utf8_lossy(&line).into_owned(),
            Err(end) => break end,
        };
        cases.extend(test_case(&line));
        if !line.is_empty() && !line.ends_with(" ... ok") && !line.contains(" ... ignored") {
            println!("{line}");
        }
    };
    std::fs::write(report, format!("<testsuite>\n{cases}</testsuite>\n"))
        .context("cannot write the report")?;
    if end == RecvTimeoutError::Timeout {
        // The test program is a child of cargo. Without pkill, it stays until the user ends it.
        Command::new("pkill").args(["-P", &child.id().to_string()]).status().ok();
        child.kill().and_then(|()| child.wait()).context("cannot end cargo")?;
        bail!(
            "no test has ended for {silence_max:?}; the lines above name those that were running"
        );
    }
    let status = child.wait().context("cannot wait for cargo")?;
    ensure!(status.success(), "cargo test ended with {status}");
    Ok(())
}

/// Returns the JUnit element for a line with the result of a test. Such lines have no duration.
fn test_case(line: &str) -> Option<String> {
    let (name, result) = line.strip_prefix("test ")?.split_once(" ... ")?;
    let failure = match result {
        "ok" => "",
        "FAILED" => "<failure/>",
        _ => return None,
    };
    Some(format!("<testcase classname=\"cargo\" name=\"{name}\" time=\"0\">{failure}</testcase>\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_reported_and_a_failure_or_silence_fails_the_run() {
        let report = tempfile::NamedTempFile::new().unwrap();
        let run =
            |script, limit| follow(Command::new("sh").args(["-c", script]), limit, report.path());
        run("true", SILENCE_MAX).unwrap();
        run("printf 'test a ... %s\\n' ok FAILED ignored; exit 1", SILENCE_MAX).unwrap_err();
        let text = std::fs::read_to_string(&report).unwrap();
        assert_eq!(["<testcase", "<failure"].map(|tag| text.matches(tag).count()), [2, 1]);
        let silence = run("exec sleep 600", Duration::from_millis(1)).unwrap_err();
        assert!(silence.to_string().starts_with("no test has ended"), "{silence}");
    }
}
