//! Compares catalog rows with the bytes that each format level has frozen.

use crate::rows::Row;

/// Compares the encoding of `R` with its frozen bytes. `level` is the first format level that has such rows.
pub fn hold_row<R: Row>(level: u8) {
    let kind = format!("{} row, version {}", R::KIND, R::VERSION);
    stator_frozen::hold::<R>(
        level,
        &kind,
        |row| row.encode().to_vec(),
        |bytes| R::decode(bytes).ok(),
    );
}
