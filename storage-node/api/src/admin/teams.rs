//! The routes with which an administrator shares the cluster between teams (ADR 0077).

use axum::response::Response;
use bytes::Bytes;
use serde_json::{Value, json};
use stator_admin_api::{SessionKeyRequest, TablePrefixesRequest};
use stator_catalog::message::ControlOperation;
use stator_catalog::rows::Row as _;
use stator_catalog::rows::prefixes::PrefixesRow;
use stator_database::Database;
use stator_formats::{FormatLevel, needs_level};
use stator_model::error::ApiError;
use tokio::time::Instant;

use super::permission::Permitted;
use super::{NODES_TIMEOUT, answer_with, ask_another, required_body};

/// The fewest characters of a key for session tokens.
const SESSION_KEY_LENGTH_MIN: usize = 32;

/// Replaces the table prefixes and their quotas.
pub(super) async fn set_prefixes(admin: Permitted, body: Bytes) -> Response {
    let Some(database) = admin.database.get() else { return ask_another() };
    answer_with(replace_prefixes(database, &body).await)
}

/// Makes the cluster encrypt new session tokens under the given key.
pub(super) async fn set_session_key(admin: Permitted, body: Bytes) -> Response {
    let Some(database) = admin.database.get() else { return ask_another() };
    answer_with(pin_session_key(database, &body).await)
}

async fn replace_prefixes(database: &Database, body: &[u8]) -> Result<Value, ApiError> {
    let TablePrefixesRequest { table_prefixes } = required_body(body)?;
    let row = PrefixesRow::new(table_prefixes)?;
    check_level(database, "table prefixes")?;
    let deadline = Instant::now() + NODES_TIMEOUT;
    database.cluster.control(ControlOperation::TablePrefixes, row.encode(), deadline).await?;
    Ok(json!({}))
}

async fn pin_session_key(database: &Database, body: &[u8]) -> Result<Value, ApiError> {
    let SessionKeyRequest { secret } = required_body(body)?;
    if secret.len() < SESSION_KEY_LENGTH_MIN {
        let message = format!("The secret needs at least {SESSION_KEY_LENGTH_MIN} characters");
        return Err(ApiError::validation(message));
    }
    check_level(database, "a given key of session tokens")?;
    database.identities.pin_token_key(&secret, Instant::now() + NODES_TIMEOUT).await?;
    Ok(json!({}))
}

fn check_level(database: &Database, what: &str) -> Result<(), ApiError> {
    let (needed, level) = (FormatLevel::TABLE_PREFIXES, database.cluster.format_level());
    if level >= needed { Ok(()) } else { Err(needs_level(what, needed, level)) }
}
