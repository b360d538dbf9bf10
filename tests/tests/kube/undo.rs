//! Undoes a fault that a test has injected, also when the test panics. Otherwise every later test would fail as well.

use std::panic::{AssertUnwindSafe, catch_unwind};

/// Runs its function when it is dropped.
#[must_use = "dropping it undoes the fault"]
pub(crate) struct Undo<'a>(Option<Box<dyn FnOnce() + 'a>>);

impl<'a> Undo<'a> {
    pub(crate) fn new(undo: impl FnOnce() + 'a) -> Self {
        Self(Some(Box::new(undo)))
    }
}

impl Drop for Undo<'_> {
    fn drop(&mut self) {
        let Some(undo) = self.0.take() else { return };
        if std::thread::panicking() {
            // A second panic would abort the process before the other faults are undone. Its message is printed all the same.
            catch_unwind(AssertUnwindSafe(undo)).ok();
        } else {
            undo();
        }
    }
}

#[test]
fn all_faults_are_undone_after_a_panic_even_if_one_cannot_be() {
    let mut is_undone = false;
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        let _first = Undo::new(|| is_undone = true);
        let _second = Undo::new(|| panic!("cannot heal"));
        panic!("the test fails");
    }));
    assert!(outcome.is_err() && is_undone);
}
