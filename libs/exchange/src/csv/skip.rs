//! Skips a record that is too large to be read, with all the lines of its quoted values.
//!
//! Those lines are a user's text. If they were read as rows, they could overwrite other items.

use crate::window::Window;

/// Where in a record the last byte lies.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    BeforeValue,
    Unquoted,
    Quoted,
    /// Behind a quote that ends the value, unless another one follows.
    BehindQuote,
}

impl Place {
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
    let mut place = Place::BeforeValue;
    loop {
        let line = window.line();
        window.skip_line_with(|part| {
            place = part.iter().fold(place, |place, byte| place.after(*byte, delimiter));
        });
        window.fill(1);
        if place != Place::Quoted || window.rest().is_empty() {
            return line;
        }
    }
}
