//! Decides which advice the counts of a table support. Pure.
//!
//! Each rule needs [`EVIDENCE_MIN`] cases, so that a test or a one-off job gets no advice.

use stator_admin_api::Advice;
use stator_admin_api::text::{counted, shell_word, size, span};
use stator_catalog::message::figures::ActivityCounts;
use stator_catalog::sizes::Size;

use crate::activity::{PERIOD, SMALL_PART, WIDE_UNITS, WINDOW};

const PAGE: &str = "docs/explanation/designing-tables.md";
const EVIDENCE_MIN: u64 = 1_000;
/// "Nearly none" is at most one in so many.
const RARE: u64 = 20;
/// Below this size, the table class saves too little.
const LARGE_BYTES: u64 = 1 << 30;
/// The class `STANDARD_INFREQUENT_ACCESS` compresses items from this size on.
const COMPRESSED_BYTES: u64 = 1_000;

/// What all nodes have counted for a table.
pub(super) struct Observed<'a> {
    pub(super) table: Part<'a>,
    pub(super) indexes: Vec<Part<'a>>,
    /// For how long the counts are complete. Some nodes may have counted for longer.
    pub(super) seconds: u64,
    /// Whether all nodes have answered. Otherwise no rule may conclude that something did not happen.
    pub(super) is_complete: bool,
    pub(super) is_on_demand: bool,
    pub(super) is_infrequent_access: bool,
    /// The table's hot key as JSON, if it has one that the caller may see.
    pub(super) hot_key: Option<String>,
}

/// A table or an index.
pub(super) struct Part<'a> {
    pub(super) name: &'a str,
    pub(super) is_local: bool,
    pub(super) size: Size,
    pub(super) counts: ActivityCounts,
}

impl Observed<'_> {
    /// Returns the reads and writes of clients. The writes of an index only follow those of its table.
    pub(super) fn requests(&self) -> u64 {
        let global = self.indexes.iter().filter(|index| !index.is_local);
        let of_indexes: u64 = global.map(|index| index.counts.reads).sum();
        self.table.counts.reads + self.table.counts.writes + of_indexes
    }

    /// Returns the command that changes the table, without its flags.
    fn update(&self) -> String {
        format!("stator update-table {}", shell_word(self.table.name))
    }
}

pub(super) fn advise(observed: &Observed<'_>) -> Vec<Advice> {
    let indexes = observed.indexes.iter().map(|index| (format!("the index {}", index.name), index));
    let parts =
        Vec::from_iter([("the table".to_owned(), &observed.table)].into_iter().chain(indexes));
    let mut advice = Vec::from_iter(hot_key(observed));
    advice.extend(observed.indexes.iter().filter_map(|index| unread_index(observed, index)));
    advice.extend(parts.iter().filter_map(|(name, part)| wasteful_filter(name, &part.counts)));
    advice.extend(wide_rewrites(&observed.table.counts));
    advice.extend(
        parts.iter().filter_map(|(name, part)| capacity_mode(observed, name, &part.counts)),
    );
    advice.extend(hot_class(observed).or_else(|| cold_class(observed)));
    advice
}

fn advice(kind: &str, section: &str, what: String, evidence: String, remedy: String) -> Advice {
    Advice { kind: kind.to_owned(), what, evidence, remedy, manual: format!("{PAGE}#{section}") }
}

fn hot_key(observed: &Observed<'_>) -> Option<Advice> {
    let hot = observed.table.counts.hot_key.as_ref()?;
    let key = observed.hot_key.as_deref().unwrap_or("A key that you may not read");
    let evidence = format!(
        "{key} took {} % of the table's load on one node for {} s: as much as {} reads, or else {} writes, a second.",
        100 * hot.weight / hot.all,
        WINDOW.as_secs(),
        hot.weight / WINDOW.as_secs(),
        hot.weight / WINDOW.as_secs() / 3,
    );
    let what = "One partition key takes most of the load, and more nodes do not make it faster.";
    let remedy = "If it is written, spread it over several keys with a suffix. If it is read, serve it from the cache.";
    Some(advice("HotKey", "hot-keys", what.to_owned(), evidence, remedy.to_owned()))
}

fn unread_index(observed: &Observed<'_>, index: &Part<'_>) -> Option<Advice> {
    let Part { name, is_local, counts, .. } = index;
    if !observed.is_complete || counts.reads > 0 || counts.writes < EVIDENCE_MIN {
        return None;
    }
    // While a new table is loaded, nothing reads it yet.
    let reads = observed.requests() - observed.table.counts.writes;
    if reads < EVIDENCE_MIN && observed.seconds < PERIOD.as_secs() {
        return None;
    }
    let evidence = format!(
        "No Query or Scan has read it in the last {}. It took {} with {:.0} write units.",
        span(observed.seconds),
        counted(counts.writes, "write"),
        counts.write_units,
    );
    let remedy = match is_local {
        true => "Unless a rare job needs it, copy the items into a table without it. A local index cannot be deleted.".to_owned(),
        false => format!("Unless a rare job needs it, delete it: `{} --delete-index {}`.", observed.update(), shell_word(name)),
    };
    let what = format!("The index {name} is written, but not read.");
    Some(advice("UnreadIndex", "indexes-and-projections", what, evidence, remedy))
}

fn wasteful_filter(name: &str, counts: &ActivityCounts) -> Option<Advice> {
    let ActivityCounts { filtered, passed, .. } = counts;
    if filtered - passed.min(filtered) < RARE * EVIDENCE_MIN || passed * RARE > *filtered {
        return None;
    }
    let what = format!("Filters discard nearly all that they read from {name}.");
    let evidence =
        format!("Queries and Scans with a filter read {filtered} items, and returned {passed}.");
    let remedy =
        "Move the condition into a key: a sort key, or an index that has only the wanted items.";
    Some(advice("WastefulFilter", "filters", what, evidence, remedy.to_owned()))
}

fn wide_rewrites(counts: &ActivityCounts) -> Option<Advice> {
    let ActivityCounts { wide_rewrites, compared, small_changes, .. } = counts;
    if *wide_rewrites < EVIDENCE_MIN || 2 * small_changes <= *compared {
        return None;
    }
    let what = "Wide items are rewritten for a small change, and each write costs the whole item.";
    let evidence = format!(
        "{wide_rewrites} writes replaced an item of {WIDE_UNITS} KB or more. Of {compared} samples, {small_changes} changed at most {} % of it.",
        100 / SMALL_PART,
    );
    let remedy =
        "Move the large attributes into an item of their own, apart from those that change often.";
    Some(advice("WideRewrites", "large-values", what.to_owned(), evidence, remedy.to_owned()))
}

fn capacity_mode(observed: &Observed<'_>, name: &str, counts: &ActivityCounts) -> Option<Advice> {
    let ActivityCounts { reads, writes, throttled, .. } = counts;
    let all = reads + writes + throttled;
    if *throttled < EVIDENCE_MIN || throttled * RARE < all {
        return None;
    }
    let (what, remedy) = match observed.is_on_demand {
        true => (
            format!("The limits of {name} are too low for its load."),
            "Raise or remove its maximum units, unless they are meant to hold this load back."
                .to_owned(),
        ),
        false => (
            format!("The provisioned capacity of {name} is too low for its load."),
            format!(
                "Raise its units, or lift the limit: `{} --capacity on-demand`.",
                observed.update()
            ),
        ),
    };
    let evidence = format!("{throttled} of {all} requests were throttled.");
    Some(advice("CapacityMode", "on-demand-or-provisioned", what, evidence, remedy))
}

/// A table of the class for rare reads, which is read as a whole many times over.
fn hot_class(observed: &Observed<'_>) -> Option<Advice> {
    let Part { size: Size { items, .. }, counts: ActivityCounts { reads, .. }, .. } =
        &observed.table;
    if !observed.is_infrequent_access || *reads < RARE * EVIDENCE_MIN.max(*items) {
        return None;
    }
    let what = "The table has the class for infrequent access, but is read often. That class gets little of the cache.";
    let evidence = format!("Its {} took {reads} reads.", counted(*items, "item"));
    let remedy = format!("Run `{} --table-class standard`.", observed.update());
    Some(advice("TableClass", "table-classes", what.to_owned(), evidence, remedy))
}

/// A large table of large items, nearly none of which was used for a whole period.
fn cold_class(observed: &Observed<'_>) -> Option<Advice> {
    let Size { items, bytes } = observed.table.size;
    let units: f64 =
        observed.indexes.iter().chain([&observed.table]).map(|it| it.counts.read_units).sum();
    // An eventually consistent read takes half a unit for 4 KB.
    let read_kib = 8.0 * units;
    let size_kib = f64::from(u32::try_from(bytes / 1_024 / RARE).unwrap_or(u32::MAX));
    let is_known = observed.is_complete && observed.seconds >= PERIOD.as_secs();
    let is_cold = observed.requests() * RARE <= items && read_kib <= size_kib;
    let can_shrink = bytes >= LARGE_BYTES && bytes >= items * COMPRESSED_BYTES;
    if observed.is_infrequent_access || !(is_known && is_cold && can_shrink) {
        return None;
    }
    let what =
        "The table is large and rarely used. The class for infrequent access compresses its items.";
    let evidence = format!(
        "It has {} in {}, and took {} in the last {}.",
        size(bytes),
        counted(items, "item"),
        counted(observed.requests(), "request"),
        span(observed.seconds),
    );
    let remedy = format!(
        "If its items are text, run `{} --table-class infrequent-access`.",
        observed.update()
    );
    Some(advice("TableClass", "table-classes", what.to_owned(), evidence, remedy))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the kinds of advice for a busy, well-designed table with one index, after `change`.
    fn kinds(change: impl FnOnce(&mut Observed<'_>)) -> Vec<String> {
        let counts =
            ActivityCounts { reads: 500_000, writes: 100_000, ..ActivityCounts::default() };
        let size = Size { items: 1_000_000, bytes: 2 * LARGE_BYTES };
        let part = |name| Part { name, is_local: false, size, counts: counts.clone() };
        let mut observed = Observed {
            table: part("orders"),
            indexes: vec![part("by-day")],
            seconds: PERIOD.as_secs(),
            is_complete: true,
            is_on_demand: true,
            is_infrequent_access: false,
            hot_key: None,
        };
        change(&mut observed);
        advise(&observed).into_iter().map(|advice| advice.kind).collect()
    }

    fn idle(observed: &mut Observed<'_>) {
        observed.table.counts = ActivityCounts::default();
        observed.indexes.clear();
    }

    #[test]
    fn no_advice_rests_on_few_cases() {
        assert!(kinds(|_| {}).is_empty());
        let few = ActivityCounts {
            writes: 999,
            throttled: 999,
            filtered: 10_000,
            wide_rewrites: 999,
            compared: 32,
            small_changes: 32,
            ..ActivityCounts::default()
        };
        assert!(kinds(|it| it.indexes[0].counts = few.clone()).is_empty());
        assert!(kinds(|it| it.table.counts = few).is_empty());
    }

    #[test]
    fn an_index_is_called_unread_only_if_all_nodes_have_answered() {
        assert_eq!(kinds(|it| it.indexes[0].counts.reads = 0), ["UnreadIndex"]);
        let with_a_silent_node = |it: &mut Observed<'_>| {
            it.indexes[0].counts.reads = 0;
            it.is_complete = false;
        };
        assert!(kinds(with_a_silent_node).is_empty());
    }

    #[test]
    fn the_first_load_of_a_table_is_no_reason_to_delete_its_index() {
        let only_written = |seconds| {
            kinds(|it| {
                it.indexes[0].counts.reads = 0;
                it.table.counts.reads = 0;
                it.seconds = seconds;
            })
        };
        assert!(only_written(60).is_empty());
        assert_eq!(only_written(PERIOD.as_secs()), ["UnreadIndex"]);
    }

    #[test]
    fn a_table_is_called_cold_only_after_a_whole_period_without_scans() {
        assert_eq!(kinds(idle), ["TableClass"]);
        let changes: [fn(&mut Observed<'_>); 4] = [
            |it| it.seconds -= 1,
            |it| it.table.counts.read_units = 100_000.0,
            |it| it.table.size.items *= 10,
            |it| it.is_infrequent_access = true,
        ];
        for change in changes {
            let changed = |it: &mut Observed<'_>| {
                idle(it);
                change(it);
            };
            assert!(kinds(changed).is_empty());
        }
    }

    #[test]
    fn the_class_for_infrequent_access_does_not_fit_items_that_are_read_many_times() {
        assert!(kinds(|it| it.is_infrequent_access = true).is_empty());
        let read_often = |it: &mut Observed<'_>| {
            it.is_infrequent_access = true;
            it.table.size.items = 1_000;
        };
        assert_eq!(kinds(read_often), ["TableClass"]);
    }
}
