//! Invariant 9, first half: a node serves from a volume only if the volume is complete.
//!
//! Source: ADR 0034.
//!
//! A crash takes one file of the log's directory. The node may refuse to start, and then gets the file back. If it starts, its log must
//! reach as far as before. No stronger form is true: the log does not need every file.
//!
//! Seen failing with its bug put in: `Bug::NoWatermark`, in `scenario::a_log_without_a_watermark_is_caught`.

use stator_storage_node_replication::{LogDirectory as _, inspect_log};

use crate::counter::{Bug, GROUP};
use crate::machine::Machine;
use crate::world::World;

pub(crate) struct LostFile<'m> {
    machine: &'m Machine,
    name: String,
    contents: Vec<u8>,
    /// The term and index of the log's last entry before the loss.
    last: Option<(u64, u64)>,
}

fn last_entry(machine: &Machine) -> Option<(u64, u64)> {
    inspect_log(&machine.disk.durable_copy()).ok()?.get(&GROUP)?.last
}

impl<'m> LostFile<'m> {
    pub(crate) fn take(machine: &'m Machine, world: &World) -> Self {
        let disk = &machine.disk;
        if world.bug == Bug::NoWatermark {
            disk.remove("watermark").unwrap();
        }
        let mut names = disk.list().unwrap();
        let name = names.swap_remove(world.random() as usize % names.len());
        let (contents, last) = (disk.contents(&name), last_entry(machine));
        disk.remove(&name).unwrap();
        disk.sync().unwrap();
        world.trace(&format!("node {} has lost the file {name}", machine.id));
        Self { machine, name, contents, last }
    }

    /// Call this when the node has started without the file.
    pub(crate) fn check(self, world: &World) {
        let (Self { machine, name, last, .. }, now) = (&self, last_entry(self.machine));
        if now < *last {
            let node = machine.id;
            world.violation(format!(
                "invariant 9: node {node} starts without {name}; its log ended at {last:?}, and now at {now:?}"
            ));
        }
    }

    pub(crate) fn put_back(self) {
        let file = self.machine.disk.create(&self.name, 0).unwrap();
        file.write_at(0, &self.contents).unwrap();
        file.sync().unwrap();
        self.machine.disk.sync().unwrap();
    }
}
