//! Requests to the floor: a program that does the least that a replicated write or read must do. It is not in this repository.
//!
//! `PROGRAM INDEX NODES DIRECTORY PORT` serves clients on `PORT + INDEX` and its peers on `PORT + 10 + INDEX`. Its items have the key `p`.
//! It expects the host `db`, the secret key below, and only the host, the date and the target among the signed headers.

use anyhow::Result;
use bytes::Bytes;
use serde_json::Value;
use stator_kit::clock::{SystemWallClock, WallClock as _};
use stator_kit::sigv4::{AccessKey, sign};
use stator_tests::load::http::serialised;

/// The distance between a node's two ports.
pub(crate) const PEER_PORT_OFFSET: u16 = 10;
const SECRET: &str = "bbbbbbbbbbbbbbbb";

pub(crate) fn request(operation: &str, body: &Value) -> Result<Bytes> {
    let request = http::Request::post("http://db/")
        .header("host", "db")
        .header("x-amz-target", format!("DynamoDB_20120810.{operation}"));
    let ((mut parts, ()), body) = (request.body(())?.into_parts(), body.to_string());
    let key = AccessKey::new("floor".to_owned(), SECRET.to_owned());
    sign(&mut parts, body.as_bytes(), &key, "us-east-1", "dynamodb", SystemWallClock.now())?;
    parts.headers.insert("content-type", "application/x-amz-json-1.0".try_into()?);
    Ok(serialised(&parts.headers, &body))
}
