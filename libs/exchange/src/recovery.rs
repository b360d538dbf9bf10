//! Where to go on behind a value that breaks off.

use crate::fault::Fault;
use crate::window::{ROW_BYTES_MAX, Window};

/// Skips the broken value at the beginning of the window, to the next line on which another one can begin. Says whether that line
/// belongs to nothing around the broken value. If the skipped text may have had further rows, it adds that to `fault`.
///
/// In a file of lines this is the next line. In an indented file, the next value of the same list begins at the same column, and what
/// lies deeper is part of the broken one.
pub(crate) fn skip_broken(window: &mut Window<'_>, is_in_list: bool, fault: &mut Fault) -> bool {
    let column = window.column();
    // Rows on one line are separated by commas only in a list. Elsewhere `},{` is part of an attribute.
    let (mut is_behind_object, mut has_more_objects) = (false, false);
    window.skip_line_with(|part| {
        for byte in part {
            has_more_objects |= is_behind_object && matches!(byte, b'{' | b'$');
            let is_between = matches!(byte, b' ' | b'\t') || (is_in_list && *byte == b',');
            is_behind_object = *byte == b'}' || (is_behind_object && is_between);
        }
    });
    if has_more_objects {
        fault.hide_rows();
    }
    loop {
        let Some((indent, byte)) = line_start(window) else { return true };
        match byte {
            b'{' | b'[' | b'$' if indent <= column => return indent < column || byte == b'[',
            // The end of the list or object that the broken value is in.
            b'}' | b']' if indent < column => return false,
            _ => window.skip_line(),
        }
    }
}

/// The first character of the line that is no blank, and the blanks before it. `None` at the end of
/// the file, and after more blanks than a row may have.
fn line_start(window: &mut Window<'_>) -> Option<(usize, u8)> {
    loop {
        let mut characters = window.rest().iter().copied().enumerate();
        if let Some(found) = characters.find(|(_, byte)| !matches!(byte, b' ' | b'\t')) {
            return Some(found);
        }
        if window.rest().len() >= ROW_BYTES_MAX || !window.read_more() {
            return None;
        }
    }
}
