//! The addresses of the upstream. Requests go to one of them until it fails, and then to the next.

use std::sync::atomic::{AtomicUsize, Ordering};

use http::Uri;
use tracing::info;

pub struct Endpoints {
    /// Never empty.
    all: Vec<Uri>,
    current: AtomicUsize,
}

impl Endpoints {
    pub fn new(first: Uri, mut others: Vec<Uri>) -> Self {
        others.insert(0, first);
        Self { all: others, current: AtomicUsize::new(0) }
    }

    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    pub(super) fn current(&self) -> &Uri {
        self.at(self.current.load(Ordering::Relaxed))
    }

    /// Moves on to the next endpoint, unless another request has already left the one that `uri` names.
    pub(super) fn failed(&self, uri: &Uri) {
        let next = |index: usize| {
            (self.len() > 1 && self.at(index).authority() == uri.authority())
                .then_some((index + 1) % self.len())
        };
        if self.current.fetch_update(Ordering::Relaxed, Ordering::Relaxed, next).is_ok() {
            info!(upstream = %self.current(), "trying another endpoint of the upstream");
        }
    }

    #[expect(clippy::indexing_slicing, reason = "`current` stays below the length")]
    fn at(&self, index: usize) -> &Uri {
        &self.all[index]
    }
}
