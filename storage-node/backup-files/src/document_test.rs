//! Runs the example of `docs/internals/formats-backups.md` on a backup.

use std::process::Command;

use stator_model::operations::CreateTableRequest;
use stator_model::value::Item;
use stator_table::change_log::ChangePosition;
use stator_table::codec::attributes_to_bytes;
use stator_types::Hlc;

use crate::manifest::{BackupManifest, PartitionFiles, TableRecord, write};
use crate::{ChangeFileWriter, FinishedFile, ItemFileWriter};

const PAGE: &str = include_str!("../../../docs/internals/formats-backups.md");

fn item(json: &str) -> Item {
    stator_model::json::parse_item(json.as_bytes()).unwrap()
}

/// A backup of songs. One was removed, one changed and one added since the copy began, and one was changed after the cut.
pub(crate) fn backup() -> (BackupManifest, Vec<FinishedFile>) {
    let song = |key: &str, year: &str| {
        attributes_to_bytes(&item(&format!(
            r#"{{"artist":{{"S":"{key}"}},"year":{{"N":"{year}"}}}}"#
        )))
    };
    let keys = |key: &str| attributes_to_bytes(&item(&format!(r#"{{"artist":{{"S":"{key}"}}}}"#)));
    let mut items = ItemFileWriter::new("music");
    for (hlc, key, year) in [(1, "kept\u{2028}", "1"), (2, "removed", "2"), (7, "changed", "3")] {
        items.push(Hlc(hlc), None, &song(key, year)).unwrap();
    }
    let mut changes = ChangeFileWriter::new("music");
    changes.push(Hlc(6), None, &keys("changed"), None).unwrap();
    changes.push(Hlc(9), None, &keys("changed"), Some(&song("changed", "4"))).unwrap();
    changes.push(Hlc(8), None, &keys("removed"), None).unwrap();
    changes.push(Hlc(10), None, &keys("added"), Some(&song("added", "5"))).unwrap();
    changes.push(Hlc(11), None, &keys("changed"), None).unwrap();
    let items = items.finish().named("items/1.jsonl.gz".to_owned());
    let changes = changes.finish().named("changes/1.jsonl.gz".to_owned());
    let request = br#"{
        "TableName": "music", "BillingMode": "PAY_PER_REQUEST",
        "AttributeDefinitions": [{"AttributeName": "artist", "AttributeType": "S"}],
        "KeySchema": [{"AttributeName": "artist", "KeyType": "HASH"}]
    }"#;
    let request = CreateTableRequest::parse(request).unwrap();
    let files = PartitionFiles {
        partition: 1,
        from: ChangePosition::FIRST,
        began: Hlc(5),
        ended: Hlc(8),
        items: vec![items.entry.clone()],
        changes: vec![changes.entry.clone()],
    };
    let manifest = BackupManifest {
        backup_arn: "arn".to_owned(),
        backup_name: "songs".to_owned(),
        backup_type: "USER".to_owned(),
        created_millis: 1,
        table: TableRecord::new("id".to_owned(), "arn".to_owned(), 1, &request),
        cut: Hlc(10),
        size_bytes: 0,
        item_count: 3,
        partitions: vec![files],
    };
    (manifest, vec![items, changes])
}

#[test]
fn the_documented_program_restores_a_backup_without_stator() {
    let program =
        PAGE.split("```python\n").nth(1).and_then(|rest| rest.split("```").next()).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let put = |path: &str, body: &[u8]| {
        let path = folder.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, body).unwrap();
    };
    let (manifest, files) = backup();
    put("restore.py", program.as_bytes());
    put("backup.json", &write(&manifest));
    for file in &files {
        put(&file.entry.path, &file.body);
    }
    let run = || {
        let mut python = Command::new("python3");
        let output = python.arg(folder.path().join("restore.py")).arg(folder.path()).output();
        output.expect("the tests need python3")
    };
    let output = run();
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let found = text.lines().map(|line| {
        let line: serde_json::Value = serde_json::from_str(line).unwrap();
        let value = |name: &str, kind: &str| line["Item"][name][kind].as_str().unwrap().to_owned();
        (value("artist", "S"), value("year", "N"))
    });
    let mut found: Vec<_> = found.collect();
    found.sort();
    let expected = [("added", "5"), ("changed", "4"), ("kept\u{2028}", "1")];
    assert_eq!(found, expected.map(|(key, year)| (key.to_owned(), year.to_owned())));

    put("changes/1.jsonl.gz", b"other bytes");
    let output = run();
    assert!(!output.status.success(), "a damaged file is noticed");
    assert!(String::from_utf8_lossy(&output.stderr).contains("changes/1.jsonl.gz is damaged"));
}
