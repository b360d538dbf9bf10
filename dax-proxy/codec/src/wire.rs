//! Reads and changes the JSON bodies of requests and answers, without understanding more of them than needed.
//!
//! The proxy may stand in front of any DynamoDB endpoint, so members that it does not know must reach the upstream
//! unchanged. It cuts bodies into their top-level members, reads or replaces the few that matter, and copies the rest
//! byte for byte.

mod capacity;
mod cursor;
mod distinct;
mod item;
mod members;
mod normal;
mod plain_item;
mod read;

pub use self::capacity::ReadCapacity;
pub use self::distinct::has_distinct_members;
pub use self::item::{item_json, parse_attributes, parse_item, parse_item_bytes};
pub use self::members::{Members, MembersError, ObjectWriter, array, write_string};
pub use self::plain_item::plain_item;
pub use self::read::{batch_parts, parse_read};
