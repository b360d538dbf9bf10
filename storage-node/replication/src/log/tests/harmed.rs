//! Files of the log are lost, truncated or outdated after a kill.

use super::*;
use crate::snapshot::{BlockCursor, SnapshotReader, SnapshotView};

/// Three segments. The oldest has all entries of the second group. Also returns the log as it was one batch earlier.
async fn three_segments() -> (LossyDirectory, LossyDirectory) {
    let directory = LossyDirectory::new();
    let mut log = open(&directory).unwrap();
    log.append(GROUPS[1], vec![entry(1, 0, 100)]).await.unwrap();
    drop(log);
    let mut log = open(&directory).unwrap();
    for index in 0..2 {
        log.append(GROUPS[0], vec![entry(1, index, FULL)]).await.unwrap();
    }
    let earlier = directory.durable_copy();
    log.append(GROUPS[0], vec![entry(1, 2, 100)]).await.unwrap();
    directory.crash(Loss::Nothing, &mut no_coins);
    (directory, earlier)
}

fn replace(directory: &LossyDirectory, name: &str, bytes: Option<&[u8]>) {
    drop(directory.remove(name));
    if let Some(bytes) = bytes {
        directory.create(name, 0).unwrap().write_at(0, bytes).unwrap();
    }
}

#[test]
fn every_harm_to_every_file_is_refused_or_harmless() {
    run(async {
        let (intact, earlier) = three_segments().await;
        let mut refusals = 0;
        for name in intact.list().unwrap() {
            let (bytes, old) = (intact.contents(&name), earlier.contents(&name));
            let cuts = (0..bytes.len()).step_by(format::SECTOR).take(4).map(|at| &bytes[..at]);
            for harmed in cuts.chain([&old[..]]).map(Some).chain([None]) {
                let what = format!("{name} with {:?} bytes", harmed.map(<[u8]>::len));
                let directory = intact.durable_copy();
                replace(&directory, &name, harmed);
                if let Err(error) = open(&directory) {
                    assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{what}");
                    assert!(error.to_string().contains(&name), "{what}: {error}");
                    refusals += 1;
                    replace(&directory, &name, Some(&bytes));
                }
                let mut log = open(&directory).unwrap();
                assert_eq!(GROUPS.map(|group| log.entries(group).len()), [3, 1], "{what}");
            }
        }
        assert!(refusals >= 15, "{refusals} refusals");
    });
}

#[test]
fn a_release_that_ignores_the_watermark_may_remove_segments() {
    run(async {
        let (directory, _) = three_segments().await;
        let watermark = directory.contents("watermark");
        let mut log = open(&directory).unwrap();
        log.purge(GROUPS[0], LogPosition { term: 1, log_index: 2 }).await.unwrap();
        log.purge(GROUPS[1], LogPosition { term: 1, log_index: 0 }).await.unwrap();
        log.append(GROUPS[0], vec![entry(1, 3, 10)]).await.unwrap();
        assert_eq!(begun(&directory).len(), 1);
        replace(&directory, "watermark", Some(&watermark));
        assert_eq!(open(&directory).unwrap().entries(GROUPS[0]).len(), 1);
    });
}

#[test]
fn the_watermark_costs_no_sync_for_each_batch() {
    run(async {
        let directory = LossyDirectory::new();
        let mut log = open(&directory).unwrap();
        let before = directory.syncs();
        for index in 0..10 {
            log.append(GROUPS[0], vec![entry(1, index, 10)]).await.unwrap();
        }
        assert_eq!(directory.syncs() - before, 10);
    });
}

struct NoData;

impl crate::GroupData for NoData {
    fn ranges(
        &self,
        _: &dyn stator_engine::EngineSnapshot,
        _: GroupId,
    ) -> Result<Vec<crate::OwnedRange>, stator_engine::EngineError> {
        Ok(Vec::new())
    }
}

#[test]
fn a_received_snapshot_that_is_truncated_anywhere_is_refused() {
    let (engine, mut batch) = (MemoryEngine::new(), WriteBatch::new());
    batch.put(Keyspace::System, AppliedState::key(GROUPS[0]), AppliedState::default().encode());
    engine.write(batch).unwrap();
    let view = SnapshotView::take(engine.snapshot(), &NoData, GROUPS[0]).unwrap().unwrap();
    let mut cursor = BlockCursor::default();
    let bytes: Vec<u8> =
        std::iter::from_fn(|| view.block(&mut cursor).unwrap()).flatten().collect();
    for length in 0..=bytes.len() {
        let directory = LossyDirectory::new();
        replace(&directory, "snapshot", Some(&bytes[..length]));
        let mut reader = SnapshotReader::open(&directory, "snapshot").unwrap();
        let is_read = std::iter::from_fn(|| reader.next().transpose()).all(|block| block.is_ok());
        assert_eq!(is_read, length == bytes.len(), "{length} bytes");
    }
}
