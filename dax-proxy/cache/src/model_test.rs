//! Invariant 6 under random interleavings, against a naive model of the upstream and its history.
//!
//! Requests are cut into the steps that the network can separate: begun here, executed there, answered here (or never).
//! A seeded driver mixes the steps of many requests on few keys, with evictions, passing time and dropped tables. The
//! checker knows the whole history of the upstream and, for each key, the last write that was acknowledged, or executed
//! and then given up. Everything that the cache serves must be from that write or later.
//!
//! The checker also knows which entries must exist. An entry ends only by a write of its key, expiry, eviction, or the
//! drop of its table. A miss for any other reason fails the run.
//!
//! The checker itself is tested: a [`PlantedBug`] breaks one of the rules, and `every_planted_bug_is_caught` asserts
//! that the checker finds it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use stator_kit::testing::assert_caught;
use tokio::time::Instant;

use super::driven_store::DrivenStore;
use super::entry::CachedItem;
use super::fences::PlantedBug;
use super::item_cache::{FillResult, Flight, StoredItem};
use super::lifetimes::{BRIEF, LATE_WRITES_WITHIN};
use super::store::{ENTRY_OVERHEAD_BYTES, MokaStore, Store};
use super::*;

const KEYS: u8 = 3;
const STEPS: usize = 400;
const TTL: Duration = Duration::from_secs(300);

/// SplitMix64: a run depends only on its seed.
pub(super) struct Random(pub(super) u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    pub(super) fn below(&mut self, n: usize) -> usize {
        usize::try_from(self.next() % n as u64).unwrap()
    }
}

/// The item of one key since a commit. `None`: there is none.
type Version = Option<u64>;

fn item(version: Version) -> CachedItem {
    match version {
        Some(n) => CachedItem::from_item_json(format!("{n}").as_bytes()),
        None => CachedItem::Absent,
    }
}

fn version(item: &CachedItem) -> Version {
    item.item_json().map(|json| std::str::from_utf8(&json).unwrap().parse().unwrap())
}

#[derive(Default)]
struct KeyModel {
    /// Every state so far, in the order of commits. The first is without an item.
    history: Vec<Version>,
    /// Index in `history` of the newest acknowledged write.
    floor: usize,
    /// When the cache last received something that it may have stored.
    arrived_at: Option<Instant>,
    /// Whether that request began after the table was last dropped.
    arrived_since_drop: bool,
    writes_in_flight: usize,
    overlapped: bool,
    /// How often a write has begun or ended.
    write_events: u64,
    /// Until when the cache must have an entry.
    held_until: Option<Instant>,
    /// Until when a write of unknown outcome shortens the life of new entries.
    doubted_until: Option<Instant>,
}

impl KeyModel {
    fn must_hold(&mut self, now: Instant) {
        let is_doubted = self.doubted_until.is_some_and(|until| now < until);
        self.held_until = Some(now + if is_doubted { BRIEF } else { TTL });
    }

    fn unknown_outcome(&mut self, now: Instant) {
        self.held_until = None;
        self.doubted_until = Some(now + LATE_WRITES_WITHIN);
    }

    /// Returns a number that changes with the next write, or `None` while one is in flight.
    fn quiet(&self) -> Option<u64> {
        (self.writes_in_flight == 0).then_some(self.write_events)
    }
}

enum Pending {
    Write {
        key: u8,
        ticket: WriteTicket<()>,
        image: Version,
        knows_image: bool,
        drops: u64,
        alone: bool,
    },
    /// Executed; the answer is on its way.
    Written {
        key: u8,
        ticket: WriteTicket<()>,
        at: usize,
        knows_image: bool,
        drops: u64,
        alone: bool,
    },
    Fill {
        key: u8,
        ticket: FillTicket<()>,
        floor: usize,
        drops: u64,
        quiet: Option<u64>,
    },
    Filled {
        key: u8,
        ticket: FillTicket<()>,
        seen: Version,
        floor: usize,
        drops: u64,
        quiet: Option<u64>,
    },
    Joined {
        key: u8,
        flight: Flight<()>,
        floor: usize,
    },
    /// Given up by the caller, and not executed yet.
    Orphan {
        key: u8,
        image: Version,
    },
}

struct World {
    cache: Arc<ItemCache<()>>,
    driven: Option<Arc<DrivenStore>>,
    generations: Generations,
    table: TableHandle,
    now: Instant,
    keys: BTreeMap<u8, KeyModel>,
    pending: Vec<Pending>,
    random: Random,
    next_version: u64,
    drops: u64,
    hits: usize,
}

impl World {
    fn new(seed: u64, moka_bytes: Option<u64>, bug: Option<PlantedBug>) -> Self {
        let driven = moka_bytes.is_none().then(Arc::<DrivenStore>::default);
        let store: Box<dyn Store<StoredItem>> = match (&driven, moka_bytes) {
            (Some(driven), _) => Box::new(Arc::clone(driven)),
            (None, bytes) => Box::new(MokaStore::new(bytes.unwrap_or(0), None)),
        };
        let cache = ItemCache::new(store, Some(TTL));
        cache.plant(bug);
        let generations = Generations::default();
        let table = generations.handle(TableId::from_text("table"));
        let new_key = || KeyModel { history: vec![None], ..KeyModel::default() };
        Self {
            cache,
            driven,
            generations,
            table,
            now: Instant::now(),
            keys: (0..KEYS).map(|key| (key, new_key())).collect(),
            pending: Vec::new(),
            random: Random(seed),
            next_version: 0,
            drops: 0,
            hits: 0,
        }
    }

    fn key(&self, key: u8) -> CacheKey {
        CacheKey::new(self.table.id(), |out| out.push(key))
    }

    fn model(&mut self, key: u8) -> &mut KeyModel {
        self.keys.get_mut(&key).unwrap()
    }

    /// Whether `seen` is a state at or after `floor`.
    fn check(&mut self, what: &str, key: u8, seen: Version, floor: usize) -> Result<(), String> {
        let model = self.model(key);
        if model.history[floor..].contains(&seen) {
            return Ok(());
        }
        Err(format!(
            "{what} of key {key} saw {seen:?}, acknowledged was {:?}",
            model.history[floor]
        ))
    }

    fn step(&mut self) -> Result<(), String> {
        match self.random.below(100) {
            0..35 => self.read(),
            35..42 => {
                self.begin_write();
                Ok(())
            }
            42..94 => self.advance(),
            94..96 => {
                // A sweep must remove no entry that could still be served.
                self.cache.reclaim(&self.generations, self.now);
                if let Some(key) = self.driven.as_ref().and_then(|driven| driven.evict(0)) {
                    self.model(key[0]).held_until = None;
                }
                Ok(())
            }
            96..99 => {
                self.now += TTL / 8;
                Ok(())
            }
            _ => {
                self.generations.drop_table(&self.table);
                self.drops += 1;
                for model in self.keys.values_mut() {
                    (model.arrived_since_drop, model.held_until) = (false, None);
                }
                Ok(())
            }
        }
    }

    fn check_hit(&mut self, key: u8, hit: &CachedItem) -> Result<(), String> {
        self.hits += 1;
        let now = self.now;
        let model = self.model(key);
        let floor = model.floor;
        if model.arrived_at.is_none_or(|at| now - at >= TTL) {
            return Err(format!("hit of key {key} past its TTL"));
        }
        if !model.arrived_since_drop {
            return Err(format!("hit of key {key} from before its table was dropped"));
        }
        self.check("hit", key, version(hit), floor)
    }

    fn read(&mut self) -> Result<(), String> {
        let key = u8::try_from(self.random.below(KEYS.into())).unwrap();
        let cache_key = self.key(key);
        if let Some(hit) = self.cache.lookup(&self.table, cache_key.as_bytes(), self.now) {
            return self.check_hit(key, &hit);
        }
        if self.driven.is_some() && self.keys[&key].held_until > Some(self.now) {
            return Err(format!("the entry of key {key} has ended without a reason"));
        }
        let (floor, drops, quiet) = (self.model(key).floor, self.drops, self.model(key).quiet());
        match self.cache.start_fill(&self.table, &cache_key, self.now) {
            FillStart::Hit(hit) => return self.check_hit(key, &hit),
            FillStart::Lead(ticket) => {
                self.pending.push(Pending::Fill { key, ticket, floor, drops, quiet });
            }
            FillStart::Join(flight) => self.pending.push(Pending::Joined { key, flight, floor }),
        }
        Ok(())
    }

    fn begin_write(&mut self) {
        let key = u8::try_from(self.random.below(KEYS.into())).unwrap();
        let ticket = self.cache.start_write(&self.table, self.key(key));
        self.next_version += 1;
        let image = (self.random.below(4) != 0).then_some(self.next_version);
        let knows_image = self.random.below(8) != 0;
        let drops = self.drops;
        let model = self.model(key);
        model.writes_in_flight += 1;
        model.write_events += 1;
        model.overlapped |= model.writes_in_flight > 1;
        let alone = !model.overlapped;
        self.pending.push(Pending::Write { key, ticket, image, knows_image, drops, alone });
    }

    fn end_write(&mut self, key: u8) -> bool {
        let model = self.model(key);
        let overlapped = model.overlapped;
        model.writes_in_flight -= 1;
        model.write_events += 1;
        if model.writes_in_flight == 0 {
            model.overlapped = false;
        }
        !overlapped
    }

    fn arrived(&mut self, key: u8, drops: u64) {
        let (now, current) = (self.now, self.drops == drops);
        let model = self.model(key);
        model.arrived_at = Some(now);
        model.arrived_since_drop |= current;
    }

    /// A fill that no write has overlapped must be stored.
    fn filled(&mut self, key: u8, quiet: Option<u64>, drops: u64) {
        let (now, is_current) = (self.now, self.drops == drops);
        let model = self.model(key);
        if is_current && quiet.is_some() && quiet == model.quiet() {
            model.must_hold(now);
        }
    }

    /// Takes one step of one request in flight.
    fn advance(&mut self) -> Result<(), String> {
        if self.pending.is_empty() {
            return Ok(());
        }
        let index = self.random.below(self.pending.len());
        let chance = self.random.below(10);
        let now = self.now;
        match self.pending.swap_remove(index) {
            Pending::Write { key, ticket, image, .. } if chance == 0 => {
                // Given up before the upstream has executed it, which may still happen.
                self.end_write(key);
                ticket.finish(WriteOutcome::Unknown, now);
                self.model(key).unknown_outcome(now);
                self.pending.push(Pending::Orphan { key, image });
            }
            Pending::Write { key, ticket, .. } if chance == 1 => {
                self.end_write(key);
                ticket.finish(WriteOutcome::NotExecuted, now);
            }
            Pending::Write { key, ticket, image, knows_image, drops, alone } => {
                let model = self.model(key);
                model.history.push(image);
                let at = model.history.len() - 1;
                self.pending.push(Pending::Written { key, ticket, at, knows_image, drops, alone });
            }
            Pending::Written { key, ticket, at, .. } if chance == 0 => {
                // The upstream has executed it, and the answer is lost, or the request was dropped. Nobody was told that
                // it has happened, but the old item must not be served any more.
                self.end_write(key);
                // A dropped ticket reads the real clock, and a run must not depend on that.
                ticket.finish(WriteOutcome::Unknown, now);
                let model = self.model(key);
                model.unknown_outcome(now);
                model.floor = model.floor.max(at);
            }
            Pending::Written { key, ticket, at, knows_image, drops, alone } => {
                let alone = self.end_write(key) && alone;
                let image = self.model(key).history[at];
                let outcome = match knows_image {
                    true => WriteOutcome::Image(item(image)),
                    false => WriteOutcome::NoImage,
                };
                self.arrived(key, drops);
                ticket.finish(outcome, now);
                let model = self.model(key);
                (model.floor, model.held_until) = (model.floor.max(at), None);
                // If no other write of the key is in flight, the written item is cached at once: a cache that holds
                // nothing would be safe and useless.
                if alone && knows_image && self.driven.is_some() && drops == self.drops {
                    self.model(key).must_hold(now);
                    let cache_key = self.key(key);
                    let hit = self.cache.lookup(&self.table, cache_key.as_bytes(), now);
                    if hit.as_ref().map(version) != Some(image) {
                        return Err(format!("write of key {key} is not there: {hit:?}"));
                    }
                }
            }
            Pending::Fill { ticket, .. } if chance == 0 => drop(ticket),
            Pending::Fill { key, ticket, floor, drops, quiet } => {
                let seen = *self.model(key).history.last().unwrap();
                self.pending.push(Pending::Filled { key, ticket, seen, floor, drops, quiet });
            }
            Pending::Filled { ticket, .. } if chance == 0 => ticket.finish(Err(()), now),
            Pending::Filled { key, ticket, seen, floor, drops, quiet } => {
                self.arrived(key, drops);
                ticket.finish(Ok(item(seen)), now);
                self.filled(key, quiet, drops);
                self.check("fill", key, seen, floor)?;
            }
            Pending::Joined { key, flight, floor } => {
                let result: Option<FillResult<()>> = flight.borrow().clone();
                match result {
                    Some(Ok(joined)) => self.check("joined fill", key, version(&joined), floor)?,
                    Some(Err(())) => {}
                    None if flight.has_changed().is_err() => {}
                    None => self.pending.push(Pending::Joined { key, flight, floor }),
                }
            }
            Pending::Orphan { key, image } => self.model(key).history.push(image),
        }
        Ok(())
    }
}

fn run(seed: u64, moka_bytes: Option<u64>, bug: Option<PlantedBug>) -> Result<usize, String> {
    let mut world = World::new(seed, moka_bytes, bug);
    for _ in 0..STEPS {
        world.step().map_err(|error| format!("seed {seed}: {error}"))?;
    }
    world.pending.clear();
    if world.cache.in_flight() != 0 {
        return Err(format!("seed {seed}: fences are left behind"));
    }
    Ok(world.hits)
}

#[test]
fn a_hit_is_never_older_than_the_last_acknowledged_write() {
    let hits: usize = (0..2_000).map(|seed| run(seed, None, None).unwrap()).sum();
    // Without hits the test would prove nothing.
    assert!(hits > 2_000 * STEPS / 50, "only {hits} hits");
}

#[test]
fn the_same_holds_over_moka_when_it_evicts() {
    // Room for about two of the three keys.
    let bytes = ENTRY_OVERHEAD_BYTES as u64 * 5 / 2;
    let hits: usize = (0..300).map(|seed| run(seed, Some(bytes), None).unwrap()).sum();
    assert!(hits > 300 * STEPS / 100, "only {hits} hits");
}

#[test]
fn every_planted_bug_is_caught() {
    for (bug, pinned) in [
        (PlantedBug::FillOverwritesNewerWrite, 5),
        (PlantedBug::ReadersJoinAcrossAWrite, 6),
        (PlantedBug::OverlappingWriteIsStored, 1),
        (PlantedBug::UnknownWriteLeavesTheEntry, 11),
    ] {
        println!("{bug:?}");
        assert_caught(pinned, 0..2_000, |seed| run(seed, None, Some(bug)).is_err());
    }
}

#[test]
fn a_run_depends_on_its_seed_alone() {
    for seed in 0..20 {
        assert_eq!(run(seed, None, None), run(seed, None, None));
    }
}
