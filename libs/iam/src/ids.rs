//! Identifiers and secrets, derived from the random bytes of one call.

use aws_lc_rs::{digest, hmac};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// Bytes from a cryptographic generator. Never use a seed twice.
pub type Seed = [u8; 32];

pub(crate) const USER_KEY_PREFIX: &str = "AKIA";
pub(crate) const SESSION_KEY_PREFIX: &str = "ASIA";

/// Whether the id has the form of those that Stator issues: a prefix, 10 random characters and a checksum of 6.
#[must_use]
pub fn is_issued_key_id(id: &str) -> bool {
    id.len() == 20
        && (id.starts_with(USER_KEY_PREFIX) || id.starts_with(SESSION_KEY_PREFIX))
        && id.split_at_checked(14).is_some_and(|(start, end)| checksum(start) == end)
}

pub(crate) fn key_id(seed: &Seed, prefix: &str) -> String {
    let start = format!("{prefix}{}", base32(&derive::<10>(seed, prefix)));
    format!("{start}{}", checksum(&start))
}

pub(crate) fn unique_id(seed: &Seed, prefix: &str) -> String {
    format!("{prefix}{}", base32(&derive::<17>(seed, prefix)))
}

pub(crate) fn secret(seed: &Seed) -> String {
    STANDARD.encode(derive::<30>(seed, "secret"))
}

/// The bytes for one purpose reveal nothing about those for another.
pub(crate) fn derive<const N: usize>(seed: &[u8], purpose: &str) -> [u8; N] {
    const { assert!(N <= digest::SHA256_OUTPUT_LEN) };
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, seed), purpose.as_bytes());
    *tag.as_ref().first_chunk().expect("N fits the digest")
}

fn checksum(text: &str) -> String {
    base32(&derive::<6>(b"stator access key id", text))
}

/// One character for the low five bits of each byte.
fn base32(bytes: &[u8]) -> String {
    let digits = bytes.iter().map(|byte| byte % 32);
    digits
        .map(|digit| char::from(if digit < 26 { b'A' + digit } else { b'2' + digit - 26 }))
        .collect()
}
