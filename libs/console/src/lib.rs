//! The console's static page, as `storage-node` and `stator console` serve it under `/console/`.
//!
//! The page holds no data and needs no signature. It calls the DynamoDB API and the admin API on its own origin.

mod files;
mod guard;
mod page;

pub use guard::{is_from_other_site, names_this_machine};
pub use page::{Settings, answer};
