//! Frees the memory of ended entries, on a thread beside the runtime's workers.

use std::sync::Arc;
use std::time::Duration;

use stator_dax_cache::{Generations, ItemCache, QueryCache};
use stator_dax_upstream::answer::Failure;
use stator_kit::task::TaskOwner;
use tokio::time::{Instant, sleep};

/// moka has no thread of its own, and leaves its expired entries to the next request. That request finds those of this time at most.
const EVERY: Duration = Duration::from_millis(250);

/// Never returns.
pub(super) async fn reclaim(
    items: Arc<ItemCache<Failure>>,
    queries: Option<Arc<QueryCache<Failure>>>,
    generations: Arc<Generations>,
    tasks: TaskOwner,
) {
    loop {
        let (items, queries, generations) =
            (Arc::clone(&items), queries.clone(), Arc::clone(&generations));
        let step = move || {
            let has_more_items = items.reclaim(&generations, Instant::now());
            queries.is_some_and(|queries| queries.reclaim(&generations, Instant::now()))
                || has_more_items
        };
        if tasks.spawn_blocking("reclaim", step).await != Ok(true) {
            sleep(EVERY).await;
        }
    }
}
