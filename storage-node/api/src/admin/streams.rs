//! The routes that trim the streams of a table.

use axum::extract::Path;
use axum::response::Response;
use bytes::Bytes;

use super::permission::Permitted;
use super::{answer_with, ask_another, refuse, required_body};

/// Answers with the readers that a trim would take records from.
pub(super) async fn preview(admin: Permitted, Path(name): Path<String>, body: Bytes) -> Response {
    let Some(database) = admin.database.get() else { return ask_another() };
    match required_body(&body) {
        Ok(request) => answer_with(database.streams.preview_trim(&name, request).await),
        Err(refused) => refuse(&refused),
    }
}

pub(super) async fn trim(admin: Permitted, Path(name): Path<String>, body: Bytes) -> Response {
    let Some(database) = admin.database.get() else { return ask_another() };
    match required_body(&body) {
        Ok(request) => answer_with(database.streams.trim_streams(&name, request).await),
        Err(refused) => refuse(&refused),
    }
}
