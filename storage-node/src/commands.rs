//! The subcommands for administrators. `adopt_copy` and `configure` work on local files, and `ready` asks the ops port. The
//! others are clients of the admin API.

pub mod admin_client;
pub mod adopt_copy;
pub mod backup_store;
pub mod choose_state;
pub mod configure;
pub mod raise_formats;
pub mod ready;
pub mod remove_node;
pub mod replace_node;
pub mod scrub;
