//! Explains the end of a container by its exit code and, where the program has ended itself, by the error in its log.
//!
//! The kubelet keeps the last lines of the log whatever the cause was, so most of them explain nothing.

use k8s_openapi::api::core::v1::ContainerStateTerminated;
use serde::Deserialize;

/// A process that a signal has killed has the exit code 128 plus the signal's number.
const SIGNAL_BASE: i32 = 128;
const SIGNAL_MAX: i32 = 64;
/// The one signal that our programs send themselves, after a panic.
const SIGABRT: i32 = 6;

/// Why a container ended. `None` if it ended normally.
///
/// The text is the same after each restart for the same cause, so a crash loop causes no writes.
pub(super) fn explain(state: ContainerStateTerminated) -> Option<String> {
    let (code, log) = (state.exit_code, state.message.unwrap_or_default());
    let with_error = |end: String| match last_error(&log) {
        Some(error) => format!("{end}: {error}"),
        None => end,
    };
    let signal = code.checked_sub(SIGNAL_BASE).filter(|signal| (1..=SIGNAL_MAX).contains(signal));
    Some(match (state.reason.as_deref(), signal) {
        (Some("OOMKilled"), _) => {
            "OOMKilled: it needed more memory than its limit in spec.resources, or than its Kubernetes node had"
                .to_owned()
        }
        _ if code == 0 => return None,
        // The message is the container runtime's.
        (Some("StartError" | "ContainerCannotRun"), _) => {
            format!("it could not be started: {}", log.trim())
        }
        (Some("Unknown" | "ContainerStatusUnknown"), _) => {
            format!("it ended unobserved (exit code {code}), as when its Kubernetes node restarts")
        }
        (_, Some(signal)) => {
            let end = format!("it was killed by {} (exit code {code})", signal_name(signal));
            if signal == SIGABRT { with_error(end) } else { end }
        }
        (_, None) => with_error(format!("it ended with exit code {code}")),
    })
}

fn signal_name(signal: i32) -> String {
    let name = match signal {
        2 => "SIGINT",
        4 => "SIGILL",
        SIGABRT => "SIGABRT",
        7 => "SIGBUS",
        9 => "SIGKILL",
        11 => "SIGSEGV",
        15 => "SIGTERM",
        _ => return format!("signal {signal}"),
    };
    name.to_owned()
}

/// The last error in a log, without its time and its level.
fn last_error(log: &str) -> Option<String> {
    let lines: Vec<&str> = log.lines().filter(|line| !line.trim().is_empty()).collect();
    (0..lines.len()).rev().find_map(|first| error_at_start(lines.get(first..)?))
}

/// The error that begins in the first of these lines, in any of the forms that our programs write.
fn error_at_start(lines: &[&str]) -> Option<String> {
    #[derive(Deserialize)]
    struct JsonLine {
        level: String,
        message: String,
    }
    let (line, following) = lines.split_first()?;
    if let Ok(JsonLine { level, message }) = serde_json::from_str(line) {
        return (level == "ERROR").then_some(message);
    }
    let (word, rest) = without_time(line).split_once(' ')?;
    match word {
        "ERROR" | "error:" => Some(rest.trim().to_owned()),
        // What `main` has returned. Its causes follow a heading, indented, and numbered if there are several.
        "Error:" => {
            let causes = following.iter().skip(1).take_while(|line| line.starts_with(' '));
            let causes = causes.map(|line| without_number(line.trim()));
            Some(Vec::from_iter([rest].into_iter().chain(causes)).join(": "))
        }
        // The thread's id differs at each start. The panic's message has a line of its own.
        "thread" => {
            let place = rest.get(rest.find("panicked")?..)?;
            Some(format!("{place} {}", following.first().unwrap_or(&"")).trim_end().to_owned())
        }
        _ => None,
    }
}

fn without_time(line: &str) -> &str {
    match line.split_once(' ') {
        Some((time, rest)) if time.parse::<jiff::Timestamp>().is_ok() => rest.trim_start(),
        _ => line,
    }
}

fn without_number(line: &str) -> &str {
    match line.split_once(": ") {
        Some((number, rest)) if number.parse::<u8>().is_ok() => rest,
        _ => line,
    }
}
