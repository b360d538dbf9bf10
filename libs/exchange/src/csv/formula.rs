//! Apostrophes that keep a spreadsheet from running text as a formula. The console has the same rule.
//!
//! Quotes are not enough. A spreadsheet that splits at semicolons or tabs ignores a quote behind a comma, so it can begin a
//! cell in the middle of a value.

const FORMULA_STARTS: [char; 4] = ['=', '+', '-', '@'];
const CELL_ENDS: [char; 4] = [';', '\t', '\r', '\n'];

pub(super) fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for (at, part) in text.split_inclusive(CELL_ENDS).enumerate() {
        if needs_apostrophe(part, at == 0) {
            escaped.push('\'');
        }
        escaped.push_str(part);
    }
    escaped
}

pub(super) fn unescape(text: &str) -> String {
    let parts = text.split_inclusive(CELL_ENDS).enumerate();
    parts
        .map(|(at, part)| {
            part.strip_prefix('\'').filter(|rest| needs_apostrophe(rest, at == 0)).unwrap_or(part)
        })
        .collect()
}

/// A formula behind apostrophes gets one more, so that [`unescape`] is exact.
fn needs_apostrophe(part: &str, is_first: bool) -> bool {
    if is_first {
        let rest = part.trim_start_matches('\'');
        rest.starts_with(FORMULA_STARTS) || rest.starts_with(['\t', '\r'])
    } else {
        part.trim_start_matches(['\'', '"']).starts_with(FORMULA_STARTS)
    }
}
