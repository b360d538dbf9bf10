//! Helpers for the tests of other crates.

mod frozen;
mod planted;
mod seeds;

pub use self::frozen::Frozen;
pub use self::planted::assert_caught;
pub use self::seeds::seeds;
