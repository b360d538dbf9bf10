//! Progress on the terminal. Where standard error is no terminal, nothing is drawn.

use std::io::{self, Read};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

use crate::output::harmless;

/// How often the time is drawn anew while nothing else changes.
const TICK: Duration = Duration::from_millis(250);

/// A bar of bytes, if it is known how many there are.
#[must_use]
pub fn bytes(total: Option<u64>) -> ProgressBar {
    match total {
        Some(total) => {
            drawn(ProgressBar::new(total), "{bar:30} {bytes} of {total_bytes} · {msg} · {eta} left")
        }
        None => drawn(ProgressBar::no_length(), "{spinner} {bytes} · {msg} · {elapsed}"),
    }
}

/// A count of items. `expected` may be wrong: the service counts seldom.
#[must_use]
pub fn items(expected: u64) -> ProgressBar {
    if expected > 0 {
        drawn(
            ProgressBar::new(expected),
            "{bar:30} {human_pos} items of about {human_len} · {per_sec}",
        )
    } else {
        drawn(ProgressBar::no_length(), "{spinner} {human_pos} items · {per_sec}")
    }
}

/// It disappears when it is dropped.
pub(crate) fn spinner(message: &str) -> ProgressBar {
    drawn(ProgressBar::no_length(), "{spinner} {msg} · {elapsed}").with_message(harmless(message))
}

fn drawn(bar: ProgressBar, template: &str) -> ProgressBar {
    bar.enable_steady_tick(TICK);
    match ProgressStyle::with_template(template) {
        Ok(style) => bar.with_style(style),
        Err(_) => bar,
    }
}

/// A source that moves a bar while it is read.
pub struct Counted<R> {
    source: R,
    bar: ProgressBar,
}

impl<R> Counted<R> {
    /// Wraps `source`, so that each byte read advances `bar` by one.
    pub fn new(source: R, bar: ProgressBar) -> Self {
        Self { source, bar }
    }
}

impl<R: Read> Read for Counted<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.source.read(buffer)?;
        self.bar.inc(u64::try_from(read).unwrap_or(u64::MAX));
        Ok(read)
    }
}
