//! Rule 3 and the change feed under random interleavings: versions order overlapping, late and bypassing writes of one key.
//!
//! The model is the upstream's list of commits, and an item is the number of its commit. No hit may be older than the newest commit
//! that the cache has acknowledged, or that the feed has reported. And a write that is the newest commit when it is acknowledged must
//! be cached, unless a write of unknown outcome overlapped it.

use std::sync::Arc;

use stator_change_feed::Version;
use stator_kit::testing::assert_caught;
use tokio::time::Instant;

use super::driven_store::DrivenStore;
use super::fences::PlantedBug;
use super::model_test::Random;
use super::*;

const SEEDS: u64 = 1_000;
const STEPS: usize = 300;

enum Pending {
    /// `unknowns` counts the writes of unknown outcome before this one began.
    Write {
        ticket: WriteTicket<()>,
        unknowns: u64,
    },
    /// Committed; the answer is on its way.
    Written {
        ticket: WriteTicket<()>,
        unknowns: u64,
        commit: u64,
    },
    Fill(FillTicket<()>),
    Filled {
        ticket: FillTicket<()>,
        commit: u64,
    },
    /// Given up by the cache, and not executed yet.
    Orphan,
}

struct World {
    cache: Arc<ItemCache<()>>,
    table: TableHandle,
    key: CacheKey,
    now: Instant,
    random: Random,
    pending: Vec<Pending>,
    committed: u64,
    acknowledged: u64,
    reported: u64,
    unknowns: u64,
    hits: usize,
}

fn item(commit: u64) -> CachedItem {
    CachedItem::from_item_json(commit.to_string().as_bytes())
}

impl World {
    fn new(seed: u64, bug: Option<PlantedBug>) -> Self {
        let cache = ItemCache::new(Box::new(Arc::<DrivenStore>::default()), None);
        cache.plant(bug);
        let generations = Generations::default();
        generations.set_fed(true);
        let table = generations.handle(TableId::from_text("table"));
        Self {
            cache,
            key: CacheKey::new(table.id(), |out| out.push(1)),
            table,
            now: Instant::now(),
            random: Random(seed),
            pending: Vec::new(),
            committed: 0,
            acknowledged: 0,
            reported: 0,
            unknowns: 0,
            hits: 0,
        }
    }

    /// Returns the commit that a hit would show.
    fn held(&self) -> Option<u64> {
        let hit = self.cache.lookup(&self.table, self.key.as_bytes(), self.now)?;
        Some(std::str::from_utf8(&hit.item_json().unwrap()).unwrap().parse().unwrap())
    }

    fn commit(&mut self) -> u64 {
        self.committed += 1;
        self.committed
    }

    fn step(&mut self) -> Result<(), String> {
        match self.random.below(100) {
            0..15 => self.begin_fill(),
            15..30 => {
                let ticket = self.cache.start_write(&self.table, self.key.clone());
                self.pending.push(Pending::Write { ticket, unknowns: self.unknowns });
            }
            // This write bypasses the cache.
            30..35 => drop(self.commit()),
            35..50 => self.report(),
            _ => self.advance()?,
        }
        let floor = self.acknowledged.max(self.reported);
        match self.held() {
            Some(held) if held < floor => return Err(format!("a hit has {held}, not {floor}")),
            held => self.hits += usize::from(held.is_some()),
        }
        Ok(())
    }

    fn begin_fill(&mut self) {
        if let FillStart::Lead(ticket) = self.cache.start_fill(&self.table, &self.key, self.now) {
            self.pending.push(Pending::Fill(ticket));
        }
    }

    /// The feed reports any commit. So a report can also be late or repeated, as after a takeover.
    fn report(&mut self) {
        let behind = self.random.below(4) as u64;
        let commit = self.committed.saturating_sub(behind);
        self.cache.changed_at(&self.table, self.key.clone(), Version(commit), self.now);
        self.reported = self.reported.max(commit);
    }

    fn give_up(&mut self, ticket: WriteTicket<()>) {
        self.unknowns += 1;
        ticket.finish(WriteOutcome::Unknown, self.now);
    }

    /// Takes one step of one request in flight.
    fn advance(&mut self) -> Result<(), String> {
        if self.pending.is_empty() {
            return Ok(());
        }
        let index = self.random.below(self.pending.len());
        let fails = self.random.below(12) == 0;
        match self.pending.swap_remove(index) {
            Pending::Write { ticket, .. } if fails => {
                self.give_up(ticket);
                self.pending.push(Pending::Orphan);
            }
            Pending::Write { ticket, unknowns } => {
                let commit = self.commit();
                self.pending.push(Pending::Written { ticket, unknowns, commit });
            }
            Pending::Written { ticket, .. } if fails => self.give_up(ticket),
            Pending::Written { ticket, unknowns, commit } => {
                let ticket = ticket.versioned(Some(Version(commit)));
                ticket.finish(WriteOutcome::Image(item(commit)), self.now);
                self.acknowledged = self.acknowledged.max(commit);
                let must_hold = commit == self.committed && unknowns == self.unknowns;
                if must_hold && self.held() != Some(commit) {
                    return Err(format!("the newest write, {commit}, is not cached"));
                }
            }
            Pending::Fill(ticket) => {
                self.pending.push(Pending::Filled { ticket, commit: self.committed });
            }
            Pending::Filled { ticket, commit } => {
                ticket.versioned(Some(Version(commit))).finish(Ok(item(commit)), self.now);
            }
            Pending::Orphan => drop(self.commit()),
        }
        Ok(())
    }
}

/// Returns the number of steps after which the key had a hit.
fn run(seed: u64, bug: Option<PlantedBug>) -> Result<usize, String> {
    let mut world = World::new(seed, bug);
    for _ in 0..STEPS {
        world.step().map_err(|error| format!("seed {seed}: {error}"))?;
    }
    Ok(world.hits)
}

#[test]
fn a_hit_has_every_acknowledged_or_reported_version_and_the_newest_write_is_cached() {
    let hits: usize = (0..SEEDS).map(|seed| run(seed, None).unwrap()).sum();
    assert!(hits as u64 > SEEDS * STEPS as u64 / 5, "only {hits} hits");
}

#[test]
fn a_cache_that_ignores_versions_is_caught() {
    for bug in [PlantedBug::OverlappingWriteIsStored, PlantedBug::FillOverwritesNewerWrite] {
        assert_caught(0, 0..SEEDS, |seed| run(seed, Some(bug)).is_err());
    }
}
