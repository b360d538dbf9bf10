use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use stator_types::Keyspace;

use super::*;

fn bytes() -> impl Strategy<Value = Bytes> {
    vec(any::<u8>(), 0..20).prop_map(Bytes::from)
}

fn write() -> impl Strategy<Value = EngineWrite> {
    (any::<bool>(), vec(any::<u8>(), 1..20), option::of(bytes())).prop_map(|(items, key, value)| {
        EngineWrite {
            keyspace: if items { Keyspace::Items } else { Keyspace::Catalog },
            key: key.into(),
            value,
        }
    })
}

fn append() -> impl Strategy<Value = Append> {
    (vec(any::<u8>(), 1..20), bytes()).prop_map(|(prefix, value)| Append {
        keyspace: Keyspace::Changes,
        prefix: prefix.into(),
        value,
    })
}

prop_compose! {
    fn command()(
        numbers in any::<(u128, u64, u64, u64, u64)>(),
        previous in option::of(1..u64::MAX),
        change in prop::sample::select(vec![
            ChangeKind::None, ChangeKind::Insert, ChangeKind::Modify, ChangeKind::Remove,
        ]),
        cause in prop::sample::select(vec![Cause::Client, Cause::Ttl, Cause::Replication]),
        origin_region in "[a-z0-9-]{0,12}",
        images in (option::of(bytes()), option::of(bytes())),
        outcome in bytes(),
        writes in vec(write(), 0..4),
        appends in vec(append(), 0..4),
    ) -> LogCommand {
        LogCommand {
            request_id: RequestId(numbers.0),
            partition: PartitionId(numbers.1),
            epoch: numbers.2,
            evaluation_term: numbers.3,
            hlc: Hlc(numbers.4),
            previous_hlc: previous.map(Hlc),
            writes,
            appends,
            change,
            cause,
            origin_region,
            images: Images { old: images.0, new: images.1 },
            outcome,
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn commands_are_read_as_they_were_written(commands in vec(command(), 1..4)) {
        let entry = LogCommand::encode_entry(commands.iter());
        prop_assert!(entry.len() <= 3 + commands.iter().map(LogCommand::size_bytes).sum::<usize>());
        prop_assert_eq!(LogCommand::count_in(&entry), commands.len());
        prop_assert_eq!(LogCommand::decode_entry(&entry), Ok(commands));
    }

    /// A version 2 command that is cut where a version 1 command would end is no whole command: the version byte differs.
    #[test]
    fn a_shortened_command_is_refused(commands in vec(command(), 1..3), cut in any::<prop::sample::Index>()) {
        let whole = LogCommand::encode_entry(commands.iter());
        let cut = cut.index(whole.len());
        prop_assert!(LogCommand::decode_entry(&whole.slice(..cut)).is_err());
    }

    /// Invariant 8 for log entries.
    #[test]
    fn arbitrary_bytes_do_not_panic(mut noise in vec(any::<u8>(), 0..200)) {
        drop(LogCommand::decode_entry(&Bytes::from(noise.clone())));
        noise.insert(0, FORMAT_VERSION);
        drop(LogCommand::decode_entry(&Bytes::from(noise)));
    }
}

#[test]
fn commands_are_those_of_every_release() {
    let without_appends = LogCommand {
        request_id: RequestId(1),
        partition: PartitionId(2),
        epoch: 3,
        evaluation_term: 4,
        hlc: Hlc(5),
        previous_hlc: Some(Hlc(6)),
        writes: vec![
            EngineWrite {
                keyspace: Keyspace::Items,
                key: "key".into(),
                value: Some("value".into()),
            },
            EngineWrite { keyspace: Keyspace::Catalog, key: "gone".into(), value: None },
        ],
        appends: Vec::new(),
        change: ChangeKind::Modify,
        cause: Cause::Ttl,
        origin_region: "eu-west-1".to_owned(),
        images: Images { old: Some("old".into()), new: None },
        outcome: "outcome".into(),
    };
    let appends = vec![Append {
        keyspace: Keyspace::Changes,
        prefix: "prefix".into(),
        value: "record".into(),
    }];
    let with_appends = LogCommand { appends, ..without_appends.clone() };
    let hold = |name, command: &LogCommand| {
        stator_frozen::hold_bytes(1, "log command", name, &command.encode());
    };
    hold("version 1", &without_appends);
    hold("version 2", &with_appends);
    let both = LogCommand::encode_entry([without_appends, with_appends].iter());
    stator_frozen::hold_bytes(4, "log command", "version 3", &both);
}

#[test]
fn a_newer_version_is_refused_by_name() {
    assert_eq!(
        LogCommand::decode_entry(&Bytes::from_static(&[9, 0])),
        Err(CommandError::Version(9))
    );
}
