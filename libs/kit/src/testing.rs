//! Helpers for the tests of other crates.

mod frozen;
mod planted;

pub use self::frozen::Frozen;
pub use self::planted::assert_caught;
