//! The pieces of Markdown that the reference pages share.

/// The title of a page, and the notice that the page is generated from `source`.
pub(crate) fn head(title: &str, source: &str) -> String {
    format!(
        "# {title}\n\n<!-- Generated from {source} by `cargo run --bin manuals -- --reference docs/reference`. Do not edit. -->\n\n"
    )
}

/// A table with an empty line before it, or nothing if there are no rows.
pub(crate) fn table<const N: usize>(
    columns: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let line = |cells: [String; N]| format!("| {} |\n", cells.join(" | "));
    let cell = |text: String| paragraph(&text).replace('|', "\\|");
    let rows: String = rows.into_iter().map(|row| line(row.map(cell))).collect();
    if rows.is_empty() {
        return rows;
    }
    format!("\n{}{}{rows}", line(columns.map(str::to_owned)), line(columns.map(|_| "---".into())))
}

/// `text` on one line. Outside of code spans `<` is escaped, because Markdown would take it for a tag.
pub(crate) fn paragraph(text: &str) -> String {
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let pieces = line.split('`').zip([false, true].into_iter().cycle());
    let pieces = pieces
        .map(|(piece, is_code)| if is_code { piece.to_owned() } else { piece.replace('<', "\\<") });
    pieces.collect::<Vec<_>>().join("`")
}

/// `text` with a full stop, which clap strips from the help of a flag.
pub(crate) fn sentence(text: &str) -> String {
    let text = text.trim();
    if text.is_empty() || text.ends_with('.') { text.to_owned() } else { format!("{text}.") }
}

/// A code span, or nothing for an empty text.
pub(crate) fn code(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!("`{text}`") }
}
