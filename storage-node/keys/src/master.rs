//! The master key file: one key on each line, and the first is current.

use std::path::Path;

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use stator_kit::text;
use zeroize::Zeroizing;

use crate::data_key::KEY_LEN;
use crate::error::ConfigError;
use crate::wrapped::MasterKeyId;

const FILE_BYTES_MAX: u64 = 1 << 20;
/// Random keys have about 30 distinct bytes.
const DISTINCT_BYTES_MIN: usize = 12;
const ADVICE: &str = "Generate a key with `openssl rand -base64 32`";

pub(crate) struct MasterKey {
    pub(crate) id: MasterKeyId,
    bytes: Zeroizing<[u8; KEY_LEN]>,
}

impl MasterKey {
    pub(crate) fn new(bytes: &[u8; KEY_LEN]) -> Self {
        let mut key = Self { id: MasterKeyId([0; 8]), bytes: Zeroizing::new(*bytes) };
        let fingerprint = *key.derive("stator key id");
        key.id.0.copy_from_slice(&fingerprint[..8]);
        key
    }

    pub(crate) fn derive(&self, purpose: &str) -> Zeroizing<[u8; KEY_LEN]> {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &*self.bytes);
        let mut derived = Zeroizing::new([0; KEY_LEN]);
        derived.copy_from_slice(hmac::sign(&key, purpose.as_bytes()).as_ref());
        derived
    }
}

pub(crate) fn read(path: &Path) -> Result<Vec<MasterKey>, ConfigError> {
    let text = text::read(path, FILE_BYTES_MAX).map_err(|problem| problem.to_string());
    let keys = text.and_then(|text| parse(&Zeroizing::new(text)));
    keys.map_err(|problem| {
        let path = path.to_string_lossy();
        ConfigError(match decode(text::trimmed(&path)) {
            Some(_) => "--master-key-file takes the path of a file, not the key itself".to_owned(),
            None => format!("--master-key-file {path} {problem}"),
        })
    })
}

fn parse(text: &str) -> Result<Vec<MasterKey>, String> {
    let mut keys = Vec::<MasterKey>::new();
    for (number, line) in (1..).zip(text.lines()) {
        let line = text::trimmed(line.split('#').next().unwrap_or_default());
        if line.is_empty() {
            continue;
        }
        let bytes = decode(line).ok_or_else(|| {
            format!("has no key in line {number}: expected 32 bytes in base64 or hex. {ADVICE}")
        })?;
        if !looks_random(&bytes) {
            return Err(format!("has a password or a pattern in line {number}. {ADVICE}"));
        }
        let key = MasterKey::new(&bytes);
        if keys.iter().all(|known| known.id != key.id) {
            keys.push(key);
        }
    }
    if keys.is_empty() { Err(format!("has no key. {ADVICE}")) } else { Ok(keys) }
}

fn decode(line: &str) -> Option<Zeroizing<[u8; KEY_LEN]>> {
    let bytes = hex::decode(line).or_else(|_| STANDARD.decode(line));
    let bytes = Zeroizing::new(bytes.or_else(|_| URL_SAFE.decode(line)).ok()?);
    bytes.as_slice().try_into().ok().map(Zeroizing::new)
}

/// Fewer than one random key in 10^12 fails this.
fn looks_random(key: &[u8; KEY_LEN]) -> bool {
    let is_text = key.iter().all(|byte| byte.is_ascii_graphic() || byte.is_ascii_whitespace());
    !is_text && (0..=u8::MAX).filter(|byte| key.contains(byte)).count() >= DISTINCT_BYTES_MIN
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_has_one_id_however_it_was_saved() {
        let bytes = *MasterKey::new(&[1; 32]).derive("any");
        let (base64, hex) = (STANDARD.encode(bytes), hex::encode(bytes));
        let utf16 = format!("\u{feff}{base64}\r\n");
        let file = tempfile::NamedTempFile::new().unwrap();
        for saved in [
            utf16.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            format!("\u{feff}# keys\r\n\r\n {base64} # May\r\n").into_bytes(),
            format!("{hex}\n\u{feff}{}\n", hex.to_uppercase()).into_bytes(),
            URL_SAFE.encode(bytes).into_bytes(),
        ] {
            std::fs::write(&file, saved).unwrap();
            let ids = Vec::from_iter(read(file.path()).unwrap().iter().map(|key| key.id));
            assert_eq!(ids, [MasterKey::new(&bytes).id]);
        }
        assert!(!read(Path::new(&base64)).err().unwrap().0.contains(&base64));
    }

    #[test]
    fn passwords_and_patterns_are_refused_without_being_quoted() {
        let password = "correct horse battery staple 123";
        for line in [password, &STANDARD.encode(password), &"00".repeat(32), &"a1".repeat(16)] {
            let refusal = parse(&format!("\n{line}")).err().unwrap();
            assert!(refusal.contains("line 2") && !refusal.contains(line), "{refusal}");
        }
        assert!(parse("# nothing\n").is_err());
    }
}
