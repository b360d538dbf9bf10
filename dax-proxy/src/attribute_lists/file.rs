//! The file of attribute lists (docs/internals/formats.md, "A cache node's directory").
//!
//! Version 1 is plain text, which every release reads. A node keeps it until [`ListFile::encrypt`], so a rollback loses no list.
//!
//! Version 2 encrypts each list under a key derived from its id, and does not contain the id. A client that sends an id gets
//! its list, and there is no secret that a rotation could lose. An id is a 52-bit hash: whoever has the file can confirm a guessed
//! list, or try all ids with about 2^63 hashes.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::{hmac, pbkdf2};
use stator_dax_codec::native::{AttributeList, ListId};

use crate::identity::IdentityError;

/// Version 2 has another name, so that an older release still starts.
pub(super) const FILE_NAME: &str = "attribute-lists-2";
const HEADER: &[u8] = b"STATORAL\x02\0\0\0";
pub(super) const PLAIN_FILE_NAME: &str = "attribute-lists";
const PLAIN_HEADER: &[u8] = b"STATORAL\x01\0\0\0";
const ITERATIONS: NonZeroU32 = NonZeroU32::new(1_024).unwrap();

pub(super) type Salt = [u8; 16];
type Label = [u8; 16];

/// Its methods block.
pub(super) struct ListFile {
    directory: PathBuf,
    file: File,
    salt: Salt,
    /// Nonce and ciphertext of each record. `None` in version 1.
    sealed: Option<BTreeMap<Label, Vec<u8>>>,
    /// Bytes of whole records, with the header.
    length: usize,
}

pub(super) enum KeepError {
    SameId,
    Full,
    Io(io::Error),
}

struct ListKey(hmac::Key);

impl ListFile {
    /// Also returns the lists of a plain file. `salt` is for a new encrypted file.
    pub(super) fn open(
        directory: &Path,
        salt: Salt,
    ) -> Result<(Self, Vec<AttributeList>), IdentityError> {
        if directory.join(FILE_NAME).try_exists().map_err(failed(directory, FILE_NAME))? {
            return Ok((Self::open_encrypted(directory, salt)?, Vec::new()));
        }
        Self::read_plain(directory, salt).map_err(failed(directory, PLAIN_FILE_NAME))
    }

    /// Switches to version 2 for good. After an error, the plain file is still complete and in use.
    pub(super) fn encrypt(&mut self) -> Result<(), IdentityError> {
        if self.sealed.is_none() {
            *self = Self::open_encrypted(&self.directory, self.salt)?;
        }
        Ok(())
    }

    /// Finds only encrypted lists: [`Self::open`] has returned the plain ones.
    pub(super) fn find(&self, id: ListId) -> Option<AttributeList> {
        let sealed = self.sealed.as_ref()?;
        let key = ListKey::new(&self.salt, id);
        key.open(sealed.get(&key.label())?)
    }

    /// Writes all lists or none. Their ids are distinct.
    pub(super) fn keep(
        &mut self,
        lists: &[AttributeList],
        length_max: usize,
    ) -> Result<(), KeepError> {
        let Some(stored) = &self.sealed else {
            let records: Vec<u8> = lists.iter().flat_map(|list| record(&payload(list))).collect();
            return self.append(&records).map_err(KeepError::Io);
        };
        let (mut records, mut new) = (Vec::new(), Vec::new());
        for list in lists {
            let key = ListKey::new(&self.salt, list.id);
            let (label, sealed) = (key.label(), key.seal(list));
            match stored.get(&label) {
                Some(known) if *known == sealed => continue,
                Some(_) => return Err(KeepError::SameId),
                None => records.extend(record(&[&label[..], &sealed].concat())),
            }
            new.push((label, sealed));
        }
        if new.is_empty() {
            return Ok(());
        }
        if self.length + records.len() > length_max {
            return Err(KeepError::Full);
        }
        self.append(&records).map_err(KeepError::Io)?;
        self.sealed.get_or_insert_default().extend(new);
        Ok(())
    }

    /// Truncates the partial record of a failed write before it appends.
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.set_len(self.length as u64)?;
        self.file.write_all(bytes)?;
        self.file.sync_data()?;
        self.length += bytes.len();
        Ok(())
    }

    fn open_encrypted(directory: &Path, salt: Salt) -> Result<Self, IdentityError> {
        let mut file =
            Self::read_encrypted(directory, salt).map_err(failed(directory, FILE_NAME))?;
        file.convert(&directory.join(PLAIN_FILE_NAME))
            .map_err(failed(directory, PLAIN_FILE_NAME))?;
        Ok(file)
    }

    /// Opens or creates the file, and returns its contents. The caller must set `length` after parsing them.
    fn read(directory: &Path, name: &str, salt: Salt) -> io::Result<(Self, Vec<u8>)> {
        let mut file =
            OpenOptions::new().read(true).append(true).create(true).open(directory.join(name))?;
        File::open(directory)?.sync_all()?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        Ok((Self { directory: directory.to_owned(), file, salt, sealed: None, length: 0 }, bytes))
    }

    fn read_plain(directory: &Path, salt: Salt) -> io::Result<(Self, Vec<AttributeList>)> {
        let (mut this, bytes) = Self::read(directory, PLAIN_FILE_NAME, salt)?;
        let payloads = payloads(&bytes, PLAIN_HEADER)?;
        let lists = parse_lists(&payloads)?;
        if lists.is_empty() {
            this.append(PLAIN_HEADER)?;
        } else {
            this.length = file_length(&payloads);
            this.append(&[])?;
        }
        Ok((this, lists))
    }

    fn read_encrypted(directory: &Path, salt: Salt) -> io::Result<Self> {
        let (mut this, bytes) = Self::read(directory, FILE_NAME, salt)?;
        let stored = this.sealed.insert(BTreeMap::new());
        let payloads = payloads(&bytes, HEADER)?;
        if let Some((salt, lists)) = payloads.split_first() {
            this.salt = (*salt).try_into().map_err(|_| damaged("the salt is malformed"))?;
            this.length = file_length(&payloads);
            for payload in lists {
                let (label, sealed) =
                    payload.split_first_chunk().ok_or_else(|| damaged("a record is malformed"))?;
                stored.insert(*label, sealed.to_vec());
            }
            this.append(&[])?;
        } else {
            this.append(&[HEADER, &record(&salt)].concat())?;
        }
        Ok(this)
    }

    /// Moves the lists of a plain file into this one. A crash or a rollback can leave both files.
    fn convert(&mut self, path: &Path) -> io::Result<()> {
        if !path.try_exists()? {
            return Ok(());
        }
        let lists = parse_lists(&payloads(&fs::read(path)?, PLAIN_HEADER)?)?;
        match self.keep(&lists, usize::MAX) {
            Ok(()) => fs::remove_file(path),
            Err(KeepError::Io(error)) => Err(error),
            Err(KeepError::SameId | KeepError::Full) => Err(damaged("an id means two lists")),
        }
    }
}

impl ListKey {
    fn new(salt: &Salt, id: ListId) -> Self {
        let mut key = [0; 32];
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ITERATIONS, salt, &id.to_le_bytes(), &mut key);
        Self(hmac::Key::new(hmac::HMAC_SHA256, &key))
    }

    fn label(&self) -> Label {
        self.derive(b"label")
    }

    /// Deterministic: the nonce follows from the list.
    fn seal(&self, list: &AttributeList) -> Vec<u8> {
        let mut bytes = payload(list);
        let nonce: [u8; NONCE_LEN] = self.derive(&bytes);
        self.cipher()
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut bytes)
            .expect("a list is shorter than 64 GiB");
        [&nonce[..], &bytes].concat()
    }

    fn open(&self, sealed: &[u8]) -> Option<AttributeList> {
        let (nonce, bytes) = sealed.split_first_chunk()?;
        parse_payload(
            self.cipher()
                .open_in_place(
                    Nonce::assume_unique_for_key(*nonce),
                    Aad::empty(),
                    &mut bytes.to_vec(),
                )
                .ok()?,
        )
    }

    fn cipher(&self) -> LessSafeKey {
        LessSafeKey::new(
            UnboundKey::new(&AES_256_GCM, &self.derive::<32>(b"key"))
                .expect("the key has 32 bytes"),
        )
    }

    fn derive<const N: usize>(&self, input: &[u8]) -> [u8; N] {
        *hmac::sign(&self.0, input).as_ref().first_chunk().expect("SHA-256 yields 32 bytes")
    }
}

fn failed(directory: &Path, name: &str) -> impl FnOnce(io::Error) -> IdentityError {
    let path = directory.join(name);
    move |source| match source.kind() {
        io::ErrorKind::InvalidData => IdentityError::Format { path, reason: source.to_string() },
        _ => IdentityError::Io { path, source },
    }
}

fn damaged(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

fn payload(list: &AttributeList) -> Vec<u8> {
    let mut payload = list.id.to_le_bytes().to_vec();
    for name in list.names.iter() {
        payload.extend(u32::try_from(name.len()).unwrap_or(u32::MAX).to_le_bytes());
        payload.extend(name.as_bytes());
    }
    payload
}

fn record(payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap_or(u32::MAX);
    [&length.to_le_bytes(), &crc32fast::hash(payload).to_le_bytes(), payload].concat()
}

fn file_length(payloads: &[&[u8]]) -> usize {
    HEADER.len() + payloads.iter().map(|payload| 8 + payload.len()).sum::<usize>()
}

/// Ignores an incomplete last record.
fn payloads<'b>(bytes: &'b [u8], header: &[u8]) -> io::Result<Vec<&'b [u8]>> {
    let mut payloads = Vec::new();
    if bytes.len() < header.len() {
        return Ok(payloads);
    }
    let mut rest =
        bytes.strip_prefix(header).ok_or_else(|| damaged("its format is not supported"))?;
    while let Some((length, behind)) = take_u32(rest)
        && let Some((checksum, behind)) = take_u32(behind)
        && let Some((payload, behind)) = behind.split_at_checked(length as usize)
    {
        if crc32fast::hash(payload) != checksum {
            // A write that was cut off may leave any bytes at the end of the file, but nothing follows them.
            if behind.is_empty() {
                break;
            }
            return Err(damaged("a record is damaged"));
        }
        payloads.push(payload);
        rest = behind;
    }
    Ok(payloads)
}

fn take_u32(bytes: &[u8]) -> Option<(u32, &[u8])> {
    let (value, rest) = bytes.split_first_chunk::<4>()?;
    Some((u32::from_le_bytes(*value), rest))
}

fn parse_lists(payloads: &[&[u8]]) -> io::Result<Vec<AttributeList>> {
    let lists: Option<_> = payloads.iter().copied().map(parse_payload).collect();
    lists.ok_or_else(|| damaged("a record is malformed"))
}

fn parse_payload(payload: &[u8]) -> Option<AttributeList> {
    let (id, mut rest) = payload.split_first_chunk::<8>()?;
    let mut names = Vec::new();
    while !rest.is_empty() {
        let (length, behind) = take_u32(rest)?;
        let (name, behind) = behind.split_at_checked(length as usize)?;
        names.push(str::from_utf8(name).ok()?.to_owned());
        rest = behind;
    }
    let list = AttributeList::new(names);
    (list.id == ListId::from_le_bytes(*id)).then_some(list)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::attribute_lists::tests::list;
    use stator_dax_codec::native::SAME;

    #[test]
    fn version_1_stays_until_encryption_and_both_versions_are_frozen() {
        let (directory, lists) = (tempfile::tempdir().unwrap(), [list(&["a", "bc"]), list(&["d"])]);
        let records = lists.each_ref().map(|list| record(&payload(list))).concat();
        stator_dax_codec::frozen::hold_bytes("attribute lists", "records", &records);
        let plain = directory.path().join(PLAIN_FILE_NAME);
        let released = [PLAIN_HEADER, &records].concat();
        for (count, list) in lists.iter().enumerate() {
            let (mut file, known) = ListFile::open(directory.path(), [1; 16]).unwrap();
            assert_eq!(known, lists[..count]);
            assert!(file.keep(std::slice::from_ref(list), usize::MAX).is_ok());
        }
        assert_eq!(fs::read(&plain).unwrap(), released);
        assert!(!directory.path().join(FILE_NAME).exists());
        // The second round follows a crash before the removal.
        for salt in [1, 2] {
            fs::write(&plain, &released).unwrap();
            let (mut file, _) = ListFile::open(directory.path(), [salt; 16]).unwrap();
            if salt == 1 {
                file.encrypt().unwrap();
            }
            assert!(lists.iter().all(|list| file.find(list.id).as_ref() == Some(list)));
            assert!(!plain.exists());
            stator_dax_codec::frozen::hold_bytes(
                "attribute lists",
                "version 2",
                &fs::read(directory.path().join(FILE_NAME)).unwrap(),
            );
        }
    }

    #[test]
    fn an_id_keeps_its_meaning_after_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let kept = SAME.map(|name| {
            ListFile::open_encrypted(directory.path(), [1; 16])
                .unwrap()
                .keep(&[list(&[name])], usize::MAX)
        });
        assert!(matches!(kept, [Ok(()), Err(KeepError::SameId)]));
    }

    #[test]
    fn damage_before_the_end_is_refused() {
        for (name, header) in [(FILE_NAME, HEADER), (PLAIN_FILE_NAME, PLAIN_HEADER)] {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join(name);
            let mut bytes = [header, &record(&payload(&list(&["four"]))).repeat(2)].concat();
            bytes[header.len() + 10] ^= 1;
            for content in [&bytes[..], b"STATORAL\x03\0\0\0", b"something else entirely"] {
                fs::write(&path, content).unwrap();
                assert!(matches!(
                    ListFile::open(directory.path(), [1; 16]),
                    Err(IdentityError::Format { .. })
                ));
                assert_eq!(fs::read(&path).unwrap(), content, "left as it was");
            }
        }
    }
}
