//! The routes of the admin API for global tables and paired Regions.

use std::sync::Arc;

use axum::extract::{FromRequestParts, Path};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use http::request::Parts;
use serde::de::DeserializeOwned;
use serde_json::json;
use stator_database::Database;
use stator_model::error::ApiError;

use super::permission::Permitted;
use super::{answer_with, ask_another, refuse};

/// The database of the node. In `dev`, that of the Region in the signature.
pub(super) struct Regional(Arc<Database>);

impl<S: Send + Sync> FromRequestParts<S> for Regional {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Response> {
        let admin = Permitted::from_request_parts(parts, state)
            .await
            .map_err(|status| status.into_response())?;
        let own = admin.database.get().ok_or_else(ask_another)?;
        let region = stator_kit::sigv4::claimed_region(parts).ok().flatten();
        match region
            .as_deref()
            .filter(|region| *region != own.cluster.region())
            .zip(admin.others.as_ref())
        {
            Some((region, others)) => {
                others.database(region).await.map(Self).map_err(|error| refuse(&error))
            }
            None => Ok(Self(Arc::clone(own))),
        }
    }
}

pub(super) async fn status(Regional(database): Regional) -> Response {
    answer_with(database.global.status().await)
}

pub(super) async fn identity(Regional(database): Regional) -> Response {
    answer_with(database.global.identity().await)
}

pub(super) async fn add_peer(Regional(database): Regional, body: Bytes) -> Response {
    done(async { database.global.add_peer(parse(&body)?).await }.await)
}

pub(super) async fn remove_peer(
    Regional(database): Regional,
    Path(region): Path<String>,
) -> Response {
    done(database.global.remove_peer(region).await)
}

pub(super) async fn change(
    Regional(database): Regional,
    Path(table): Path<String>,
    body: Bytes,
) -> Response {
    done(async { database.global.change_replication(&table, parse(&body)?).await }.await)
}

pub(super) async fn preview(
    Regional(database): Regional,
    Path(table): Path<String>,
    body: Bytes,
) -> Response {
    answer_with(async { database.global.preview_rejoin(&table, parse(&body)?).await }.await)
}

pub(super) async fn rotate(Regional(database): Regional) -> Response {
    done(database.global.rotate_authority().await)
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    serde_json::from_slice(body)
        .map_err(|problem| ApiError::validation(format!("The body cannot be read: {problem}")))
}

fn done(result: Result<(), ApiError>) -> Response {
    answer_with(result.map(|()| json!({})))
}
