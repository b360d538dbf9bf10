//! The admin routes about the clusters in a backup store. Storage nodes have them since release 0.5.

use bytes::Bytes;
use http::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::json;

use super::{JSON, read};
use crate::{
    plan::lineage::{
        Folder, Origin,
        conclusion::{Failure, Progress},
        search::Preview,
    },
    service::{ServiceError, dynamodb::timestamp, signed::SignedClient},
};

pub(super) async fn folders(client: &SignedClient) -> Result<Vec<Folder>, ServiceError> {
    #[derive(Deserialize)]
    struct Answer {
        folders: Vec<Folder>,
    }
    Ok(survey::<Answer>(client, "/v1/backup-store/folders").await?.folders)
}

pub(super) async fn record(client: &SignedClient, origin: &Origin) -> Result<(), ServiceError> {
    let body = Bytes::from(json!(origin).to_string());
    let answer = client.send_if_known(Method::POST, "/v1/backup-store/origin", &JSON, body).await?;
    answer.map(drop).ok_or_else(too_old)
}

pub(super) async fn preview(
    client: &SignedClient,
    location: &str,
) -> Result<Preview, ServiceError> {
    #[derive(Deserialize)]
    struct Answer {
        tables: Vec<Table>,
        damage: Vec<String>,
    }
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Table {
        table_name: String,
        restore_date_time: Option<f64>,
    }
    let location = utf8_percent_encode(location, NON_ALPHANUMERIC).to_string();
    let path = format!("/v1/restore-cluster/preview?location={location}");
    let Answer { tables, damage } = survey(client, &path).await?;
    let tables =
        tables.into_iter().map(|it| (it.table_name, it.restore_date_time.and_then(timestamp)));
    Ok(Preview { tables: tables.collect(), damage })
}

pub(super) async fn progress(client: &SignedClient) -> Result<Progress, ServiceError> {
    #[derive(Deserialize)]
    struct Answer {
        loading: Vec<String>,
        failed: Vec<Failed>,
        unprotected: Vec<String>,
        unsaved: Vec<String>,
    }
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Failed {
        table_name: String,
        reason: String,
    }
    let Answer { loading, failed, unprotected, unsaved } =
        survey(client, "/v1/restore-cluster/progress").await?;
    let failed =
        failed.into_iter().map(|Failed { table_name, reason }| Failure { table_name, reason });
    Ok(Progress { loading, failed: failed.collect(), unprotected, unsaved })
}

async fn survey<T: DeserializeOwned>(client: &SignedClient, path: &str) -> Result<T, ServiceError> {
    read(&client.survey(path).await?.ok_or_else(too_old)?)
}

fn too_old() -> ServiceError {
    ServiceError::Unreachable("the storage nodes are older than release 0.5".to_owned())
}
