//! The three Regions of the model. A link's whole session is one step, and always compares all items.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use stator_catalog::life::{Event, Life, Need};
use stator_catalog::rows::global::{Departure, DutyRow, GlobalRow, MemberRow, PhaseRow};
use stator_core::options::GlobalTiming;
use stator_table::replicated::VersionedItem;
use stator_table::version::{RegionId, Version};
use stator_types::Hlc;

use crate::adopt::{Verdict, admit, change_member, judge, note_missing, note_state, remove_member};
use crate::incarnation::{add_member, begin_rejoin, detach, new_replica, next_incarnation};
use crate::leave::{Standing, is_drained, note_drained};
use crate::maintain::note_synced;
use crate::proof::{note_first_incarnation, pruned};
use crate::protocol::ReplicaState;
use crate::state::{sends_items_to, state_of};
use crate::upkeep::{Steady, advance_horizon, maintain_links};

pub(super) const REGIONS: [&str; 3] = ["a", "b", "c"];
const DAY_MILLIS: u64 = 1_000;
/// The key of the item that is older than all backups.
const OLDEST: u8 = 0;

/// Which links are down.
#[derive(Debug, Clone, Copy)]
pub(super) enum Cut {
    None,
    /// All links from and to this Region.
    Around(usize),
}

/// The two backups of each Region.
#[derive(Debug, Clone, Copy)]
pub(super) enum Day {
    Monday,
    Wednesday,
}

/// What an administrator does in the Region `at`.
#[derive(Debug, Clone, Copy)]
pub(super) enum AdminCommand {
    /// Replaces the table with a backup, and rejoins.
    Restore {
        at: usize,
        day: Day,
        keeps_items: bool,
    },
    /// Replaces the volumes with a snapshot.
    RollBack {
        at: usize,
        day: Day,
    },
    Remove {
        at: usize,
        other: usize,
    },
    /// Lists all Regions. Where there is no table, an empty one is created first.
    Join {
        at: usize,
    },
    Delete {
        at: usize,
    },
    Create {
        at: usize,
        other: usize,
    },
    Disassociate {
        at: usize,
    },
}

#[derive(Debug, Clone)]
struct Replica {
    global: GlobalRow,
    /// By key: the version, and whether it is an item and not a tombstone.
    rows: BTreeMap<u8, (Version, bool)>,
    /// It took writes before it met another Region. So it can only be merged, and serves meanwhile.
    has_own_items: bool,
}

#[derive(Clone)]
pub(super) struct World {
    replicas: [Option<Replica>; 3],
    backups: std::rc::Rc<Vec<[Option<Replica>; 3]>>,
    now_millis: u64,
    next_key: u8,
    /// The keys that a client has deleted, or that an administrator has given up.
    released: BTreeSet<u8>,
}

impl World {
    /// Three active Regions with two backups each. Every Region has a write in its later backup that no other has fetched.
    pub(super) fn established() -> Self {
        let mut world = Self {
            replicas: [None, None, None],
            backups: std::rc::Rc::default(),
            now_millis: 10 * DAY_MILLIS,
            next_key: OLDEST,
            released: BTreeSet::new(),
        };
        world.obey(AdminCommand::Join { at: 0 });
        world.write();
        for other in [1, 2] {
            world.obey(AdminCommand::Create { at: 0, other });
        }
        world.pass_days(Cut::None).unwrap();
        let monday = world.replicas.clone();
        world.pass_days(Cut::None).unwrap();
        world.write();
        world.backups = vec![monday, world.replicas.clone()].into();
        world
    }

    pub(super) fn lives(&self) -> impl Iterator<Item = Life> {
        self.replicas.iter().flatten().map(|replica| replica.global.life())
    }

    pub(super) fn hash(&self) -> u128 {
        let parts = self
            .replicas
            .each_ref()
            .map(|it| it.as_ref().map(|it| (&it.global, &it.global.extras, &it.rows)));
        xxhash_rust::xxh3::xxh3_128(
            &postcard::to_extend(&(parts, self.now_millis), Vec::new()).unwrap(),
        )
    }

    /// Returns false if the command is refused, or changes nothing.
    pub(super) fn obey(&mut self, command: AdminCommand) -> bool {
        self.now_millis += 1;
        let now = self.now_millis;
        match command {
            AdminCommand::Restore { at, day, keeps_items } => {
                let mut rows = self.backups[day as usize][at].clone().unwrap().rows;
                rows.retain(|_, (_, is_item)| *is_item);
                let members =
                    REGIONS.map(|region| (region.to_owned(), MemberRow::default())).into();
                self.replicas[at] = Some(Replica {
                    global: GlobalRow { members, ..GlobalRow::default() },
                    rows,
                    has_own_items: false,
                });
                self.rejoin(at, keeps_items);
            }
            AdminCommand::RollBack { at, day } => {
                self.replicas[at] = self.backups[day as usize][at].clone()
            }
            AdminCommand::Remove { at, other } => {
                let Some(global) =
                    self.global(at).filter(|global| global.has_replica(REGIONS[other]))
                else {
                    return false;
                };
                remove_member(global, REGIONS[other], now);
            }
            AdminCommand::Join { at } => return self.join(at),
            AdminCommand::Delete { at } => {
                return self
                    .global(at)
                    .is_some_and(|global| global.advance(Event::Leave(Departure::Deletion)));
            }
            AdminCommand::Disassociate { at } => {
                return self
                    .global(at)
                    .is_some_and(|global| global.advance(Event::Leave(Departure::Disassociation)));
            }
            AdminCommand::Create { at, other } => {
                let is_missing = self.replicas[other].is_none();
                let Some(global) =
                    self.global(at).filter(|global| is_missing && global.life().is_settled())
                else {
                    return false;
                };
                add_member(global, REGIONS[other], now);
                change_member(global, REGIONS[other], now);
                *global.link_mut(REGIONS[other]) = Default::default();
                global.link_mut(REGIONS[other]).duty = Some(DutyRow::AwaitCopy);
                let global = new_replica(&self.state(at, other).unwrap(), REGIONS[other], now);
                self.replicas[other] =
                    Some(Replica { global, rows: BTreeMap::new(), has_own_items: false });
            }
        }
        true
    }

    fn join(&mut self, at: usize) -> bool {
        let now = self.now_millis;
        let before = self.global(at).cloned();
        let replica = self.replicas[at].get_or_insert_with(|| {
            let mut global = next_incarnation(GlobalRow::default(), REGIONS[at], now);
            note_first_incarnation(&mut global, now);
            Replica { global, rows: BTreeMap::new(), has_own_items: false }
        });
        REGIONS.iter().for_each(|region| add_member(&mut replica.global, region, now));
        before.as_ref() != Some(&replica.global)
    }

    fn rejoin(&mut self, at: usize, keeps_items: bool) {
        let now = self.now_millis;
        let global = self.global(at).unwrap();
        *global = next_incarnation(global.clone(), REGIONS[at], now);
        begin_rejoin(global, keeps_items);
        self.join(at);
    }

    /// Lets every Region write, and then lets so much time pass that tombstones expire.
    pub(super) fn pass_days(&mut self, cut: Cut) -> Result<(), String> {
        self.write();
        let day = Duration::from_millis(DAY_MILLIS);
        let timing = GlobalTiming {
            tombstone_retention: day,
            removed_retention: day * 2,
            ..GlobalTiming::default()
        };
        for _ in 0..2 {
            self.exchange(cut)?;
            self.now_millis += 2 * DAY_MILLIS;
            self.exchange(cut)?;
            for (at, replica) in self.replicas.iter_mut().enumerate() {
                let Some(Replica { global, rows, .. }) = replica else { continue };
                let silent = (0..REGIONS.len()).filter(|other| {
                    !is_open(cut, at, *other) && global.has_replica(REGIONS[*other])
                });
                let silent = silent
                    .map(|other| {
                        (
                            REGIONS[other].to_owned(),
                            Steady::Silent { problem: Some("cut".to_owned()) },
                        )
                    })
                    .collect();
                maintain_links(global, &silent, self.now_millis);
                advance_horizon(global, self.now_millis, timing);
                rows.retain(|_, (version, is_item)| {
                    *is_item || version.millis() >= global.horizon_millis
                });
            }
        }
        Ok(())
    }

    /// Does what the status asks for, until all Regions are active and equal.
    pub(super) fn repair(mut self) -> Result<(), String> {
        for _ in 0..6 {
            self.exchange(Cut::None).map_err(|problem| format!("during the repair, {problem}"))?;
            let is_whole = |replica: &Option<Replica>| {
                replica.as_ref().is_some_and(|it| {
                    it.global.life() == Life::Active && it.global.replicas().count() == 2
                })
            };
            if self.replicas.iter().all(is_whole)
                && (0..3).all(|at| self.items(at) == self.items(0))
            {
                return Ok(());
            }
            let has_reference = self.lives().any(Life::is_settled);
            let last = (0..3).rfind(|at| !self.items(*at).is_empty());
            for at in 0..REGIONS.len() {
                self.now_millis += 1;
                let is_refused = (0..3).any(|other| self.is_asked_to_rejoin(at, other));
                match self.global(at).map(|global| global.life()) {
                    // Another Region has added it again before it had left.
                    Some(Life::Leaving(Departure::Disassociation)) => {
                        let now = self.now_millis;
                        detach(self.global(at).unwrap(), now);
                    }
                    Some(_) if !has_reference && last == Some(at) => self.rejoin(at, true),
                    Some(Life::Outdated | Life::Detached) => self.rejoin(at, false),
                    _ if is_refused => self.rejoin(at, false),
                    _ => drop(self.join(at)),
                }
            }
        }
        Err(format!("no repair works: {:#?}", self.replicas))
    }

    fn is_asked_to_rejoin(&self, at: usize, other: usize) -> bool {
        let states = self.state(at, other).zip(self.state(other, at)).filter(|_| at != other);
        states.is_some_and(|(own, other)| match judge(&own, &other) {
            Verdict::Refused(problem) => {
                problem.text.contains("both have items")
                    || problem.text.contains(&format!("in {} was restored", own.region))
            }
            Verdict::Admitted | Verdict::Outdated => false,
        })
    }

    /// Each Region that takes writes adds an item, and the first one deletes its previous one.
    fn write(&mut self) {
        self.now_millis += 1;
        for (at, replica) in self.replicas.iter_mut().enumerate() {
            let Some(replica) =
                replica.as_mut().filter(|it| it.global.life().serves(Need::BlindWrite))
            else {
                continue;
            };
            let version = Version::new(Hlc::of_millis(self.now_millis), RegionId::of(REGIONS[at]));
            let previous = replica.rows.iter().rfind(|(key, (held, is_item))| {
                *is_item && **key != OLDEST && held.region == version.region
            });
            if let Some(key) = previous.map(|(key, _)| *key).filter(|_| at == 0) {
                replica.rows.insert(key, (version, false));
                self.released.insert(key);
            }
            replica.rows.insert(self.next_key, (version, true));
            replica.has_own_items |=
                replica.global.current_millis == 0 && !replica.global.is_commanded;
            self.next_key += 1;
        }
    }

    /// Runs all links that `cut` leaves, often enough for everything to pass, and checks the invariants.
    fn exchange(&mut self, cut: Cut) -> Result<(), String> {
        let union = |world: &Self| BTreeSet::from_iter((0..3).flat_map(|at| world.items(at)));
        let before = union(self);
        for _ in 0..3 {
            let unchanged = self.hash();
            for (at, source) in [(0, 1), (1, 0), (1, 2), (2, 1), (2, 0), (0, 2)] {
                if is_open(cut, at, source) {
                    self.fetch(at, source);
                }
                self.check_copies()?;
            }
            (0..3).for_each(|at| self.drain(at, cut));
            if self.hash() == unchanged {
                break;
            }
        }
        let lost = &(&before - &union(self)) - &self.released;
        lost.first().map_or(Ok(()), |key| Err(format!("item {key} is lost: {:#?}", self.replicas)))
    }

    fn check_copies(&self) -> Result<(), String> {
        let lacks = |replica: &&Replica| {
            let global = &replica.global;
            global.life().is_settled()
                && global.has_items
                && !replica.has_own_items
                && !replica.rows.contains_key(&OLDEST)
        };
        let lacking =
            self.replicas.iter().flatten().find(lacks).filter(|_| !self.released.contains(&OLDEST));
        lacking.map_or(Ok(()), |replica| {
            Err(format!("a replica serves without its copy: {replica:#?}"))
        })
    }

    /// One session of the link from `source` to `at`.
    fn fetch(&mut self, at: usize, source: usize) {
        let (now, region) = (self.now_millis, REGIONS[source]);
        let (own, other) = (self.state(at, source), self.state(source, at));
        let theirs = self.replicas[source].clone();
        let Some(Replica { global, rows, .. }) = &mut self.replicas[at] else { return };
        if !global.has_replica(region) || global.life() == Life::Outdated {
            return;
        }
        let Some(theirs) = theirs else { return note_missing(global, region, 0, now) };
        let Some((own, other)) = own.zip(other).filter(|_| theirs.global.has_replica(REGIONS[at]))
        else {
            return;
        };
        note_state(global, &other);
        match judge(&own, &other) {
            Verdict::Admitted => admit(global, &own, &other, now),
            Verdict::Outdated => {
                global.advance(Event::ProvedOutdated);
                return;
            }
            Verdict::Refused(_) => return,
        }
        let waits =
            other.is_copying && global.life() == Life::Copying || !global.has_replica(region);
        if waits || !sends_items_to(&theirs.global, REGIONS[at], global.incarnation()) {
            return;
        }
        if global.life() == Life::Rejoining {
            for (_, held) in rows.iter_mut().filter(|(key, _)| !theirs.rows.contains_key(key)) {
                let item = VersionedItem {
                    position: Bytes::new(),
                    version: held.0,
                    attributes: held.1.then(Bytes::new),
                };
                *held = pruned(&item, &other, REGIONS[at])
                    .map_or(*held, |deletion| (deletion.version, false));
            }
        }
        for (key, row) in theirs.rows {
            rows.entry(key).and_modify(|held| *held = row.max(*held)).or_insert(row);
        }
        let link = global.link_mut(region);
        (link.progress.synced_millis, link.problem) = (now, None);
        note_synced(global, &other, now);
    }

    /// One step of a leaving replica.
    fn drain(&mut self, at: usize, cut: Cut) {
        let Some(own) =
            self.replicas[at].clone().filter(|own| matches!(own.global.life(), Life::Leaving(_)))
        else {
            return;
        };
        let standing = |other: usize| match &self.replicas[other] {
            _ if !own.global.has_replica(REGIONS[other])
                || own.global.member(REGIONS[other]).incarnation == 0 =>
            {
                Standing::Gone
            }
            _ if !is_open(cut, at, other) => Standing::Lacking,
            Some(theirs) if theirs.global.has_replica(REGIONS[at]) => {
                let progress = &theirs.global.link(REGIONS[at]).progress;
                let is_current = progress.incarnation == own.global.incarnation()
                    && progress.synced_millis == self.now_millis;
                let stays = theirs.global.life() != Life::Leaving(Departure::Deletion);
                if is_current && theirs.global.life().sends_items() {
                    Standing::Confirmed { stays }
                } else {
                    Standing::Lacking
                }
            }
            _ => Standing::Gone,
        };
        let (standings, now) = ([0, 1, 2].map(standing), self.now_millis);
        match own.global.phase {
            PhaseRow::Draining(departure) if is_drained(departure, &standings) => {
                // Whoever removes a Region and deletes its table, or deletes all replicas, gives up what only they have.
                if departure == Departure::Deletion
                    && !standings.iter().any(|it| {
                        matches!(it, Standing::Confirmed { stays: true } | Standing::Lacking)
                    })
                {
                    self.released.extend(own.rows.keys());
                }
                note_drained(self.global(at).unwrap(), now);
                if departure == Departure::Deletion {
                    self.replicas[at] = None;
                }
            }
            PhaseRow::Drained(_) if standings == [Standing::Gone; 3] => {
                detach(self.global(at).unwrap(), now)
            }
            _ => {}
        }
    }

    fn global(&mut self, at: usize) -> Option<&mut GlobalRow> {
        self.replicas[at].as_mut().map(|replica| &mut replica.global)
    }

    /// Returns the state that the replica in `at` tells the one in `reader`.
    fn state(&self, at: usize, reader: usize) -> Option<ReplicaState> {
        let Replica { global, rows, .. } = self.replicas[at].as_ref()?;
        let incarnation = self.replicas[reader].as_ref().map_or(0, |it| it.global.incarnation());
        Some(ReplicaState {
            has_items: global.has_items || !rows.is_empty(),
            ..state_of(global, REGIONS[reader], incarnation)
        })
    }

    fn items(&self, at: usize) -> BTreeSet<u8> {
        self.replicas[at]
            .iter()
            .flat_map(|it| &it.rows)
            .filter(|(_, (_, is_item))| *is_item)
            .map(|(key, _)| *key)
            .collect()
    }
}

fn is_open(cut: Cut, one: usize, other: usize) -> bool {
    !matches!(cut, Cut::Around(at) if at == one || at == other)
}
