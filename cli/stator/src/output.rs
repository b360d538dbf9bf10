//! Everything that the program prints passes here, so that no text of a user or a server can command the terminal.

use std::fmt::Write as _;
use std::io::{self, Write as _};

use anyhow::Result;
use console::Term;
use serde::Serialize;
pub(crate) use stator_admin_api::text::{counted, shell_word, size};
use tokio::io::AsyncWriteExt as _;
use unicode_width::{UnicodeWidthChar as _, UnicodeWidthStr as _};

/// What stands between two columns.
pub(crate) const GAP: &str = "  ";

/// Writes a result to standard output. It waits on another thread, so a signal also ends a program whose reader has stalled.
pub(crate) async fn print(text: &str) -> Result<()> {
    let mut out = tokio::io::stdout();
    out.write_all(harmless_lines(text).as_bytes()).await?;
    Ok(out.flush().await?)
}

pub(crate) async fn print_json(value: &impl Serialize) -> Result<()> {
    print(&(serde_json::to_string_pretty(value)? + "\n")).await
}

/// Writes a line to standard error.
pub(crate) fn say(text: &str) {
    // There is no other place to report that this one is closed.
    writeln!(io::stderr(), "{}", harmless_lines(text)).ok();
}

/// Warns that figures lack the part of `nodes`, if there are any.
pub(crate) fn warn_of_missing(nodes: &[String]) {
    if !nodes.is_empty() {
        say(&format!("warning: the figures may be too low: no answer from {}", nodes.join(", ")));
    }
}

/// The text with escapes for all control characters but line ends and tabs. They are those of JSON, so JSON keeps its meaning.
pub(crate) fn harmless_lines(text: &str) -> String {
    let mut harmless = String::with_capacity(text.len());
    let mut characters = text.chars().peekable();
    while let Some(c) = characters.next() {
        let is_layout = matches!(c, '\n' | '\t') || (c == '\r' && characters.peek() == Some(&'\n'));
        // These make a terminal show what follows in another order, or on another line.
        let reorders = matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        if reorders || (c.is_control() && !is_layout) {
            write!(harmless, "\\u{:04x}", u32::from(c)).ok();
        } else {
            harmless.push(c);
        }
    }
    harmless
}

/// As [`harmless_lines`], on one line.
pub(crate) fn harmless(text: &str) -> String {
    harmless_lines(&text.replace('\r', "\\r").replace('\n', "\\n").replace('\t', "\\t"))
}

/// Rows with their columns in line. The heading may be empty.
pub(crate) fn grid<R: AsRef<[String]>>(
    heading: &[&str],
    rows: impl IntoIterator<Item = R>,
) -> String {
    let mut lines: Vec<Vec<String>> = Vec::new();
    if !heading.is_empty() {
        lines.push(heading.iter().map(|cell| harmless(cell)).collect());
    }
    lines.extend(rows.into_iter().map(|row| row.as_ref().iter().map(|c| harmless(c)).collect()));
    let mut widths = vec![0; lines.iter().map(Vec::len).max().unwrap_or(0)];
    for line in &lines {
        for (width, cell) in widths.iter_mut().zip(line) {
            *width = cell.width().max(*width);
        }
    }
    let mut text = String::new();
    for line in &lines {
        let mut blanks = 0;
        for (width, cell) in widths.iter().zip(line) {
            if !cell.is_empty() {
                text.extend(std::iter::repeat_n(' ', blanks));
                text.push_str(cell);
                blanks = 0;
            }
            blanks += width - cell.width() + GAP.len();
        }
        text.push('\n');
    }
    text
}

/// The text in at most `width` columns, with an ellipsis if it was cut.
pub(crate) fn shortened(text: &str, width: usize) -> String {
    if text.width() <= width {
        return text.to_owned();
    }
    let mut used = 1;
    let fits = |c: &char| {
        used += c.width().unwrap_or(0);
        used <= width
    };
    text.chars().take_while(fits).chain(['…']).collect()
}

/// `None` if standard output is no terminal.
pub(crate) fn terminal_width() -> Option<usize> {
    Term::stdout().size_checked().map(|(_, columns)| usize::from(columns))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_text_commands_the_terminal() {
        assert_eq!(harmless("a\x1b[2J\u{9b}\x7f\u{202e}"), r"a\u001b[2J\u009b\u007f\u202e");
        assert_eq!(harmless("a\r\n\tü😀"), r"a\r\n\tü😀");
        assert_eq!(harmless_lines("a\r\nb\rc\td\n"), "a\r\nb\\u000dc\td\n");
    }

    #[test]
    fn json_keeps_its_meaning() {
        let text = "\\\u{9b}\x7f\u{2028}\n";
        let json = harmless_lines(&serde_json::to_string(text).unwrap());
        assert!(json.is_ascii());
        assert_eq!(serde_json::from_str::<String>(&json).unwrap(), text);
    }

    #[test]
    fn columns_are_in_line_with_wide_letters_and_empty_cells() {
        let rows = [["東京", "", "x"], ["a\nb", "1", ""]].map(|row| row.map(str::to_owned));
        assert_eq!(grid(&["A", "B", "C"], rows), "A     B  C\n東京     x\na\\nb  1\n");
    }

    #[test]
    fn a_cut_text_fits() {
        assert_eq!(shortened("abcd", 4), "abcd");
        assert_eq!(shortened("abcde", 4), "abc…");
        assert_eq!(shortened("東京都", 4), "東…");
    }
}
