use stator_table::change_log::ChangePosition;

use super::*;
use crate::identities::{self, IdentityRow};
use crate::second::put_table_list;
use crate::testing::{MockS3, Quirk};
use crate::{ChangeFile, ChangeFileWriter, ItemFileWriter};

const PLAIN: Bytes = Bytes::from_static(b"marker");

fn with_key(store: BackupStore, master: u8) -> (BackupStore, FileKey) {
    let keys = Arc::new(KeySource::with_master_keys(&[[master; 32]]));
    let random: SharedRandom = Arc::new(OsRandom);
    let key = FileKey::under_master(&keys, keys.master_key_ids()[0], &random).unwrap();
    (store.with_keys(&keys), key)
}

fn is_damage<T>(opened: &Result<T, FileError>) -> bool {
    matches!(opened, Err(FileError::Damaged { .. }))
}

#[tokio::test]
async fn a_stored_file_opens_with_its_key_and_otherwise_names_it() {
    let header = br#"{"format":"stator-encrypted","version":1,"name":"a.json","wrappedBy":"85e4c4c534069fe1","dataKey":"AAECAwQFBgcICQoLDA0ODxAREhMUFRYXxPvUL0XHBwIt0+NCDGfkRhzEHfPVe887q35SsiuuIx1KWYKlsTESrsfh5yP4vpmj"}"#;
    let message = STANDARD
        .decode("AAECAwQFBgcICQoLDA0ODxAREhMUFRYXRI1zP/ZRdi6v+8EFIkvdHSNoOcm5sg==")
        .unwrap();
    let file = Bytes::from([&header[..], b"\n", &message].concat());
    let [(right, _), (wrong, _)] = [1, 2].map(|key| with_key(BackupStore::in_memory(), key));
    assert_eq!(Opener::new(&right).open("a.json", file.clone()).await.unwrap(), PLAIN);
    let refused = Opener::new(&wrong).open("a.json", file).await;
    let missing = KeyError::MasterKeyMissing(right.keys.master_key_ids()[0]);
    assert!(matches!(refused, Err(FileError::Key { problem, .. }) if problem == missing));
}

#[tokio::test]
async fn no_truncated_changed_or_plain_file_opens() {
    let (store, key) = with_key(BackupStore::in_memory().refusing_plain_files(true), 1);
    let (file, mut opener) = (key.seal("a.json", PLAIN), Opener::new(&store));
    for at in 0..file.len() {
        let mut flipped = file.to_vec();
        flipped[at] ^= 1;
        assert!(opener.open("a.json", flipped.into()).await.is_err(), "{at}");
        assert!(is_damage(&opener.open("a.json", file.slice(..at)).await), "{at}");
    }
    assert!(is_damage(&opener.open_file(ItemFileWriter::new("t").finish()).await));
    assert_eq!(opener.open("a.json", file).await.unwrap(), PLAIN);
}

#[tokio::test]
async fn a_file_cannot_stand_in_for_another() {
    let (store, key) = with_key(BackupStore::in_memory(), 1);
    let mut opener = Opener::new(&store);
    let [own, other] = [1, 2].map(|id| format!("backups/01700000000000-0000000{id}/backup.json"));
    let manifest = key.seal(&own, PLAIN);
    for (path, opens) in [(&*own, true), ("renamed/backup.json", true), (&other, false)] {
        assert_eq!(opener.open(path, manifest.clone()).await.is_ok(), opens, "{path}");
    }

    let (own, plain) = ("tables/a/00000000000001/changes/1", ChangeFileWriter::new("t").finish());
    let entry = |folder, log_index, file: &FinishedFile| {
        let at = ChangePosition { epoch: 1, log_index, number: 0 };
        ChangeFile::new(folder, at, at, file.entry.clone()).entry
    };
    let name = entry(own, 1, &plain).path;
    let sealed = key.clone().seal_file(&name, plain.clone()).await.unwrap();
    for (folder, log_index, opens) in [
        (own, 1, true),
        ("backups/b/changes/1", 1, true),
        (own, 2, false),
        ("tables/a/00000000000001/changes/2", 1, false),
        ("tables/b/00000000000001/changes/1", 1, false),
    ] {
        let file = FinishedFile { entry: entry(folder, log_index, &sealed), ..sealed.clone() };
        assert_eq!(opener.open_file(file).await.is_ok(), opens, "{folder} {log_index}");
    }
    let body = key.seal(ANY_NAME, plain.body);
    assert!(is_damage(&opener.open_file(FinishedFile { body, ..sealed }).await));
}

#[tokio::test]
async fn an_append_only_store_gets_an_unchanged_list_of_tables_once() {
    let server = MockS3::start(&[Quirk::NoReplace, Quirk::NoDelete]).await;
    let (store, key) = with_key(server.store(), 1);
    for list in ["a", "a", "b", "b"] {
        put_table_list(&store, &key, Bytes::from(list)).await.unwrap();
    }
    assert_eq!(store.list("table-lists").await.unwrap().len(), 1);
}

#[tokio::test]
async fn the_newest_identities_count_and_have_secrets_only_if_encrypted() {
    let rows = [false, true].map(|is_secret| IdentityRow {
        key: format!("{is_secret}"),
        value: PLAIN,
        is_secret,
    });
    for (quirks, files) in [(&[][..], 2), (&[Quirk::NoReplace, Quirk::NoDelete], 3)] {
        let server = MockS3::start(quirks).await;
        let (store, key) = with_key(server.store(), 1);
        let newest = async || identities::newest(&store).await.unwrap().map(|found| found.rows);
        assert_eq!(newest().await, None);
        identities::save(&store, &FileKey::default(), 8, &rows).await.unwrap();
        assert_eq!(newest().await.unwrap(), rows[..1]);
        // The second write is a retry, and the third comes from a deposed leader.
        for (version, rows) in [(10, &rows[..]), (10, &rows), (9, &[])] {
            identities::save(&store, &key, version, rows).await.unwrap();
        }
        assert_eq!(newest().await.unwrap(), rows);
        assert_eq!(store.list("identities").await.unwrap().len(), files);

        let older = store.get(&format!("identities/{:020}.json", 9)).await.unwrap();
        store.put(&format!("identities/{:020}.json", 11), older).await.unwrap();
        assert!(is_damage(&identities::newest(&store).await));
    }
}
