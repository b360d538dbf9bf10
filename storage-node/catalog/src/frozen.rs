//! Compares catalog rows with the bytes that each format level has frozen.

use crate::rows::Row;

/// Compares a row that begins with `level`.
pub fn hold_row<R: Row>(level: u8) {
    let kind = format!("{} row, version {}", R::KIND, R::VERSION);
    stator_frozen::hold::<R>(
        level,
        &kind,
        |row| row.encode().to_vec(),
        |bytes| R::decode(bytes).ok(),
    );
}
