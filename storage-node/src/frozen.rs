//! Compares messages and catalog rows with the bytes that each format level has frozen.

use serde::Serialize;
use serde::de::DeserializeOwned;
pub(crate) use stator_frozen::{hold, hold_bytes};

use crate::cluster::catalog::rows::Row;
use crate::formats::message::{decode, encode};

pub(crate) fn hold_message<T: Serialize + DeserializeOwned>(kind: &str) {
    hold::<T>(1, kind, |message| encode(message).to_vec(), |bytes| decode(bytes).ok());
}

/// Compares a row that begins with `level`.
pub(crate) fn hold_row<R: Row>(level: u8) {
    let kind = format!("{} row, version {}", R::KIND, R::VERSION);
    hold::<R>(level, &kind, |row| row.encode().to_vec(), |bytes| R::decode(bytes).ok());
}
