//! XAES-256-GCM: AES-256-GCM under a subkey that is derived from the first half of a 192-bit nonce.
//!
//! A nonce is a 128-bit counter and 64 random bits. The counter starts at a random value whenever the key is loaded, so it depends
//! on nothing stored that a rollback or a clone could repeat. The random bits are a second defence, against a cloned memory image.
//! The first half changes only every 2^32 messages, so subkeys can be cached.
//!
//! A sealed message is the nonce, the ciphertext and the tag.

use std::fmt;
use std::sync::Arc;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::cipher::{AES_256, EncryptingKey, UnboundCipherKey};
use parking_lot::{Mutex, RwLock};
use stator_kit::rng::SharedRandom;
use zeroize::Zeroizing;

/// The length of a data key or a master key, in bytes.
pub const KEY_LEN: usize = 32;
const NONCE_LEN: usize = 24;
const SALT_LEN: usize = NONCE_LEN / 2;
const TAG_LEN: usize = 16;
/// A table gets a subkey for each process that has written it. One takes about 600 bytes.
const SUBKEYS_MAX: usize = 64;
/// How much longer a sealed message is than its plaintext.
pub const OVERHEAD_LEN: usize = NONCE_LEN + TAG_LEN;

const VALID: &str = "keys, nonces and blocks have the lengths of AES-256";

/// A key that seals and opens messages. It generates its own nonces.
pub struct DataKey {
    bytes: Zeroizing<[u8; KEY_LEN]>,
    block_cipher: EncryptingKey,
    /// K1 of CMAC (NIST SP 800-38B).
    mask: Zeroizing<u128>,
    /// `None` before the first message.
    counter: Mutex<Option<u128>>,
    /// By salt. Only the salt of an authentic message gets here.
    subkeys: RwLock<Vec<([u8; SALT_LEN], LessSafeKey)>>,
    pub(crate) random: SharedRandom,
}

impl fmt::Debug for DataKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DataKey").finish_non_exhaustive()
    }
}

impl DataKey {
    /// `random` also supplies the key's nonces.
    pub fn generate(random: &SharedRandom) -> Self {
        let mut bytes = Zeroizing::new([0; KEY_LEN]);
        random.fill_bytes(&mut *bytes);
        Self::new(bytes, random)
    }

    /// `None` unless there are [`KEY_LEN`] bytes.
    pub fn from_bytes(bytes: &[u8], random: &SharedRandom) -> Option<Self> {
        Some(Self::new(Zeroizing::new(bytes.try_into().ok()?), random))
    }

    pub(crate) fn new(bytes: Zeroizing<[u8; KEY_LEN]>, random: &SharedRandom) -> Self {
        let block_cipher =
            UnboundCipherKey::new(&AES_256, &*bytes).and_then(EncryptingKey::ecb).expect(VALID);
        let mut block = Zeroizing::new([0; 16]);
        block_cipher.encrypt(&mut *block).expect(VALID);
        let block = u128::from_be_bytes(*block);
        let mask = Zeroizing::new((block << 1) ^ ((block >> 127) * 0x87));
        Self {
            bytes,
            block_cipher,
            mask,
            counter: Mutex::default(),
            subkeys: RwLock::default(),
            random: Arc::clone(random),
        }
    }

    /// Returns the secret bytes, so that the key can be wrapped. Never log them or store them unwrapped.
    pub fn expose(&self) -> &[u8; KEY_LEN] {
        &self.bytes
    }

    /// Appends the sealed message to `out`. `context` is authenticated, but not stored.
    pub fn seal(&self, context: &[u8], plain: &[u8], out: &mut Vec<u8>) {
        let nonce = self.next_nonce();
        out.reserve(plain.len() + OVERHEAD_LEN);
        out.extend_from_slice(&nonce);
        let start = out.len();
        out.extend_from_slice(plain);
        let (_, message) = out.split_at_mut(start);
        let tag = self.with_subkey(&nonce, |key, nonce| {
            key.seal_in_place_separate_tag(nonce, Aad::from(context), message).ok()
        });
        out.extend_from_slice(tag.expect("a message is shorter than 64 GiB").as_ref());
    }

    /// Appends the plaintext to `out` if `sealed` and `context` are authentic, and returns whether they are.
    #[must_use]
    pub fn open(&self, context: &[u8], sealed: &[u8], out: &mut Vec<u8>) -> bool {
        let Some((nonce, message)) = sealed.split_first_chunk() else { return false };
        let start = out.len();
        out.extend_from_slice(message);
        let (_, message) = out.split_at_mut(start);
        let len = self.with_subkey(nonce, |key, nonce| {
            Some(key.open_in_place(nonce, Aad::from(context), message).ok()?.len())
        });
        out.truncate(start + len.unwrap_or(0));
        len.is_some()
    }

    fn next_nonce(&self) -> [u8; NONCE_LEN] {
        let mut nonce = [0; NONCE_LEN];
        self.random.fill_bytes(&mut nonce);
        let start = nonce.first_chunk_mut().expect(VALID);
        let mut counter = self.counter.lock();
        let next = counter.map_or(u128::from_be_bytes(*start), |last| last.wrapping_add(1));
        *counter = Some(next);
        *start = next.to_be_bytes();
        nonce
    }

    fn with_subkey<T>(
        &self,
        nonce: &[u8; NONCE_LEN],
        operation: impl FnOnce(&LessSafeKey, Nonce) -> Option<T>,
    ) -> Option<T> {
        let (salt, nonce) = nonce.split_first_chunk().expect(VALID);
        let nonce = Nonce::try_assume_unique_for_key(nonce).expect(VALID);
        if let Some((_, key)) = self.subkeys.read().iter().find(|(known, _)| known == salt) {
            return operation(key, nonce);
        }
        let key = self.derive(salt);
        let outcome = operation(&key, nonce)?;
        // A reader may hold the lock for a whole backup file, and caching is optional.
        if let Some(mut subkeys) = self.subkeys.try_write()
            && subkeys.iter().all(|(known, _)| known != salt)
        {
            if subkeys.len() == SUBKEYS_MAX {
                subkeys.remove(0);
            }
            subkeys.push((*salt, key));
        }
        Some(outcome)
    }

    fn derive(&self, salt: &[u8; SALT_LEN]) -> LessSafeKey {
        let mut blocks = Zeroizing::new([1, 2].map(|counter| {
            let mut block = [0; 16];
            block[..4].copy_from_slice(&[0, counter, b'X', 0]);
            block[4..].copy_from_slice(salt);
            (u128::from_be_bytes(block) ^ *self.mask).to_be_bytes()
        }));
        let subkey = blocks.as_flattened_mut();
        self.block_cipher.encrypt(subkey).expect(VALID);
        LessSafeKey::new(UnboundKey::new(&AES_256_GCM, subkey).expect(VALID))
    }
}

#[cfg(test)]
mod tests {
    use stator_kit::rng::{OsRandom, SeededRandom};

    use super::*;

    fn sealed(random: SharedRandom) -> (DataKey, Vec<u8>) {
        let (key, mut out) = (DataKey::from_bytes(&[1; 32], &random).unwrap(), Vec::new());
        key.seal(b"context", b"plain", &mut out);
        (key, out)
    }

    /// The two keys cover both branches of the derivation of K1.
    #[test]
    fn the_cipher_is_xaes_256_gcm() {
        let random: SharedRandom = Arc::new(OsRandom);
        for (key, context, message) in [
            (1, "", "ce546ef63c9cc60765923609b33a9a1974e96e52daf2fcf7075e2271"),
            (
                3,
                "c2sp.org/XAES-256-GCM",
                "986ec1832593df5443a179437fd083bf3fdb41abd740a21f71eb769d",
            ),
        ] {
            let sealed = [b"ABCDEFGHIJKLMNOPQRSTUVWX", &*hex::decode(message).unwrap()].concat();
            let (key, mut plain) = (DataKey::from_bytes(&[key; 32], &random).unwrap(), Vec::new());
            assert!(key.open(context.as_bytes(), &sealed, &mut plain));
            assert_eq!(plain, b"XAES-256-GCM");
        }
    }

    #[test]
    fn a_changed_message_or_context_yields_nothing() {
        let ((key, sealed), mut out) = (sealed(Arc::new(OsRandom)), b"kept ".to_vec());
        for at in 0..sealed.len() {
            let mut flipped = sealed.clone();
            flipped[at] ^= 1;
            assert!(!key.open(b"context", &flipped, &mut out));
            assert!(!key.open(b"context", &sealed[..at], &mut out));
        }
        assert!(!key.open(b"other", &sealed, &mut out));
        assert!(key.open(b"context", &sealed, &mut out));
        assert_eq!(out, b"kept plain");
    }

    #[test]
    fn the_counter_carries_into_the_salt() {
        let (key, _) = sealed(Arc::new(OsRandom));
        *key.counter.lock() = Some(u128::from(u32::MAX) - 2);
        let [first, second, third] = [(); 3].map(|()| key.next_nonce());
        assert_eq!(first[..SALT_LEN], second[..SALT_LEN]);
        assert_ne!(first[..16], second[..16]);
        assert_ne!(first[16..], second[16..]);
        assert_ne!(second[..SALT_LEN], third[..SALT_LEN]);
    }

    #[test]
    fn messages_of_more_writers_than_the_cache_holds_open() {
        let random: SharedRandom = Arc::new(SeededRandom::new(1));
        let (reader, _) = sealed(Arc::clone(&random));
        let messages: Vec<_> =
            (0..2 * SUBKEYS_MAX).map(|_| sealed(Arc::clone(&random)).1).collect();
        for message in messages.iter().chain(messages.iter().rev()) {
            assert!(reader.open(b"context", message, &mut Vec::new()));
        }
        assert_eq!(reader.subkeys.read().len(), SUBKEYS_MAX);
    }

    #[test]
    fn a_key_that_is_loaded_again_repeats_its_nonces_only_in_a_simulation() {
        assert_ne!(sealed(Arc::new(OsRandom)).1, sealed(Arc::new(OsRandom)).1);
        let simulated = || sealed(Arc::new(SeededRandom::new(1))).1;
        assert_eq!(simulated(), simulated());
    }
}
