//! Sums up what the commands of one batch add to counters ([`stator_types::counter`]).

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::Bytes;
use stator_engine::{Engine, EngineError, Keyspace, WriteBatch};
use stator_types::EngineWrite;
use stator_types::counter::Count;

/// The new values of counters. `None` for one that is deleted.
#[derive(Default)]
pub(crate) struct Counters(BTreeMap<Bytes, Option<Count>>);

impl Counters {
    /// Takes a write to a counter. The engine must have all earlier batches of the group.
    pub(crate) fn add(
        &mut self,
        engine: &dyn Engine,
        write: EngineWrite,
    ) -> Result<(), EngineError> {
        let count = match self.0.entry(write.key) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let stored = engine.get(Keyspace::System, new.key())?;
                new.insert(stored.as_deref().map(Count::decode))
            }
        };
        match write.value {
            Some(value) => *count.get_or_insert_default() += Count::decode(&value),
            None => *count = None,
        }
        Ok(())
    }

    pub(crate) fn write_into(self, batch: &mut WriteBatch) {
        for (key, count) in self.0 {
            match count {
                Some(count) => batch.put(Keyspace::System, key, count.encode().to_vec()),
                None => batch.delete(Keyspace::System, key),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use stator_engine::MemoryEngine;

    use super::*;

    /// Invariant 4: replicas cut the same commands into different batches.
    #[test]
    fn a_counter_does_not_depend_on_the_batches() {
        let (key, count) = (Bytes::from_static(&[0x8c]), |items| Count { items, bytes: -items });
        for batch_len in 1..=5 {
            let engine = MemoryEngine::new();
            for additions in [Some(7), None, Some(2), Some(-5), Some(1)].chunks(batch_len) {
                let (mut counters, mut batch) = (Counters::default(), WriteBatch::new());
                for items in additions {
                    let value = items.map(|items| count(items).encode().to_vec().into());
                    counters
                        .add(
                            &engine,
                            EngineWrite { keyspace: Keyspace::System, key: key.clone(), value },
                        )
                        .unwrap();
                }
                counters.write_into(&mut batch);
                engine.write(batch).unwrap();
            }
            assert_eq!(
                Count::decode(&engine.get(Keyspace::System, &key).unwrap().unwrap()),
                count(-2)
            );
        }
    }
}
