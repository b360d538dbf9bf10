//! Skips a record that is too large to be read, with all the lines of its quoted values.
//!
//! Those lines are a user's text. If they were read as rows, they could overwrite other items.

use crate::window::Window;

/// What the last byte of a record belongs to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ScanState {
    BeforeValue,
    Unquoted,
    Quoted,
    /// Behind a quote that ends the value, unless another one follows.
    BehindQuote,
}

impl ScanState {
    fn after(self, byte: u8, delimiter: u8) -> Self {
        match (self, byte) {
            (Self::Quoted, b'"') => Self::BehindQuote,
            (Self::Quoted, _) | (Self::BeforeValue | Self::BehindQuote, b'"') => Self::Quoted,
            _ if byte == delimiter => Self::BeforeValue,
            (Self::BeforeValue, b' ') => Self::BeforeValue,
            _ => Self::Unquoted,
        }
    }
}

/// Moves behind the record at the beginning of the window, and returns its last line.
pub(super) fn skip_record(window: &mut Window<'_>, delimiter: u8) -> u64 {
    let mut state = ScanState::BeforeValue;
    loop {
        let line = window.line();
        window.skip_line_with(|part| {
            state = part.iter().fold(state, |state, byte| state.after(*byte, delimiter));
        });
        window.fill(1);
        if state != ScanState::Quoted || window.rest().is_empty() {
            return line;
        }
    }
}
