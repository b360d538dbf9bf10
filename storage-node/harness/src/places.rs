//! Where the processes of [`TestNodes`] run, if [`super::Surroundings::has_addresses`]: members move, copies call from elsewhere, and
//! processes with empty volumes ask for a place. These run the real bootstrap.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use stator_core::addresses::{Addresses, OwnAddress};
use stator_database::Database;
use stator_formats::FormatLevel;
use stator_kit::task::TaskOwner;
use stator_replication::NodeId;
use stator_replication::rpc::AddressBook;
use stator_rollback::file::{RecordFile, RecordStore as _};
use stator_volume::identity::bootstrap::BootstrapOptions;
use stator_volume::identity::{Bootstrap, Outcome, VolumeIdentity, contact_at, volume};
use tempfile::TempDir;

use super::machines::{Machine, end};
use super::rollbacks::Snapshot;
use super::wires::Listener;
use super::{Network, TestNodes};

/// The address of a machine, and the flags of its process.
#[derive(Clone, Debug)]
pub struct Deployment {
    /// Names the machine's network and clock.
    pub machine: String,
    pub address: String,
    /// Whether `--address` names the address.
    pub is_advertised: bool,
    pub peers: BTreeMap<String, String>,
}

impl Deployment {
    pub(super) fn of_founder(name: &str) -> Self {
        let peers = (1..=3).map(|id| (format!("node-{id}"), format!("node-{id}:7000"))).collect();
        Self {
            machine: name.to_owned(),
            address: format!("{name}:7000"),
            is_advertised: false,
            peers,
        }
    }

    pub(super) fn addresses(&self, name: &str) -> Addresses {
        let book = AddressBook::new();
        for (at, address) in self.peers.values().enumerate() {
            book.set(contact_at(at), address.clone());
        }
        let advertised = self.is_advertised.then(|| self.address.clone());
        let own = OwnAddress { advertised, listed: self.peers.get(name).cloned() };
        Addresses { book, listed: self.peers.clone(), own, host: Some(self.machine.clone()) }
    }
}

/// A process with an empty volume.
pub struct EmptyProcess {
    bootstrap: Arc<Bootstrap>,
    directory: TempDir,
    tasks: TaskOwner,
    place: Deployment,
}

impl EmptyProcess {
    pub fn name(&self) -> &str {
        self.bootstrap.name()
    }
}

impl TestNodes {
    /// Returns where the node `name` runs, or starts next.
    pub fn place_of(&self, name: &str) -> Deployment {
        self.site.places.lock().get(name).cloned().unwrap_or_else(|| Deployment::of_founder(name))
    }

    /// Makes the node `name` start there from now on.
    pub fn set_place(&self, name: &str, place: Deployment) {
        self.site.places.lock().insert(name.to_owned(), place);
    }

    pub fn set_network(&self, machine: &str, network: Network) {
        self.wires.networks.set(machine, network);
    }

    /// Sets the clock of a machine so far ahead of the real time.
    pub fn set_clock(&self, machine: &str, ahead_millis: i64) {
        self.site.clock_error(machine).store(ahead_millis, Ordering::Relaxed);
    }

    /// The running process of the member `name`.
    pub fn named(&self, name: &str) -> Option<Arc<Database>> {
        self.running().into_iter().find(|node| node.cluster.identity.name == name)
    }

    /// The id on the volume that the member `name` has.
    pub fn volume_of(&self, name: &str) -> Option<NodeId> {
        let machines = self.site.machines.lock();
        machines.iter().find(|(_, machine)| machine.identity.name == name).map(|(id, _)| *id)
    }

    /// Stops the node `name`, and destroys its volume.
    pub async fn destroy(&self, name: &str) {
        let Some(node) = self.volume_of(name) else { return };
        self.crash(&[node]).await;
        self.site.machines.lock().remove(&node);
    }

    /// Boots a snapshot on a machine of its own. It calls the members, and is not among [`Self::running`].
    pub async fn boot_elsewhere(&self, snapshot: Snapshot, place: Deployment) -> Arc<Database> {
        let Snapshot(mut machine) = snapshot;
        machine.directory = Arc::new(tempfile::tempdir().unwrap());
        let guard = self.guard_of(&mut machine);
        let process = self.open_machine(machine, guard, &place).await;
        process.start();
        process
    }

    pub async fn stop_stray(&self, process: Arc<Database>) {
        self.wires.unlisten(&process);
        process.cluster.tasks.token().cancel();
        end(process).await;
    }

    /// Starts a process with an empty volume at the place of `name`.
    pub fn start_empty(&self, name: &str) -> EmptyProcess {
        let (place, tasks) = (self.place_of(name), TaskOwner::new("empty"));
        let (directory, addresses) = (tempfile::tempdir().unwrap(), place.addresses(name));
        let bootstrap = self.bootstrap(name, &directory, &place, &addresses);
        let wire = self.wire(NodeId(0), &place, &addresses, &tasks);
        let (running, random, token) =
            (Arc::clone(&bootstrap), Arc::clone(&self.random), tasks.token());
        tasks.spawn("bootstrap", async move {
            token.run_until_cancelled(running.run(&*wire, &*random)).await;
        });
        let listener = Listener {
            machine: place.machine.clone(),
            bootstrap: Arc::clone(&bootstrap),
            database: None,
        };
        self.wires.listeners.lock().insert(place.address.clone(), listener);
        EmptyProcess { bootstrap, directory, tasks, place }
    }

    /// Lets the process go on as a member if it has got an identity. Otherwise returns it.
    pub async fn promote(&self, process: EmptyProcess) -> Option<EmptyProcess> {
        let outcome = process.bootstrap.outcome().borrow().clone();
        let Outcome::Member(VolumeIdentity { name, node_id, incarnation, .. }) = outcome else {
            return Some(process);
        };
        process.tasks.token().cancel();
        self.wires.listeners.lock().remove(&process.place.address);
        self.give_volume(&name, process.bootstrap.rack(), node_id, incarnation);
        let file = RecordFile { directory: process.directory.path().to_owned() };
        if let Some(record) = file.read().unwrap() {
            self.site.machines.lock()[&node_id].record.write(&record).unwrap();
        }
        self.restart(node_id).await;
        None
    }

    /// Makes a member's process answer at its address, and keeps its address book in step with the catalog.
    pub(super) fn listen(&self, process: &Arc<Database>, machine: &Machine, place: &Deployment) {
        let cluster = Arc::clone(&process.cluster);
        volume::write(machine.directory.path(), &machine.identity).unwrap();
        let bootstrap = self.bootstrap(
            &machine.identity.name,
            &machine.directory,
            place,
            &cluster.reach.addresses,
        );
        let listener = Listener {
            machine: place.machine.clone(),
            bootstrap,
            database: Some(Arc::clone(process)),
        };
        self.wires.listeners.lock().insert(place.address.clone(), listener);
        for founder in &machine.identity.founding.nodes {
            cluster.reach.addresses.book.set(founder.node_id, place.peers[&founder.name].clone());
        }
        let mut versions = cluster.catalog.versions();
        cluster.reach.addresses.follow(&cluster.catalog.current());
        let token = cluster.tasks.token();
        process.cluster.tasks.spawn("follow addresses", async move {
            while token.run_until_cancelled(versions.changed()).await.is_some() {
                cluster.reach.addresses.follow(&cluster.catalog.current());
            }
        });
    }

    fn bootstrap(
        &self,
        name: &str,
        directory: &TempDir,
        place: &Deployment,
        addresses: &Addresses,
    ) -> Arc<Bootstrap> {
        let options = BootstrapOptions {
            data_dir: directory.path().to_owned(),
            name: name.to_owned(),
            rack: name.replace("node", "rack"),
            address: Some(place.address.clone()),
            peers: place.peers.keys().cloned().collect(),
            region: self.site.founding.region.clone(),
            account_id: self.site.founding.account_id.clone(),
            groups: Some(3),
            newest_level: FormatLevel::NEWEST,
            founding_level: FormatLevel::NEWEST,
            addresses: addresses.book.clone(),
        };
        Bootstrap::open(options).unwrap()
    }
}
