//! Simulations that call whole nodes through the DynamoDB API, without HTTP.

mod applications;
mod crowds;
mod isolation;
mod lag;
mod tight_disk;

use std::sync::{Arc, OnceLock};

use serde_json::Value;
use stator_access::{Authenticator, Service};
use stator_audit::AuditLog;
use stator_database::Database;
use stator_front::{ApiCall, Front};
use stator_kit::sigv4::VerifierOptions;
use stator_model::error::ApiError;
use stator_model::operations::Operation;

use super::{Api, ApiMetrics, Guard, Trail};

const REGION: &str = "us-east-1";
/// A node without a credentials file checks only the form of a signature.
const AUTHORIZATION: &str = "AWS4-HMAC-SHA256 Credential=any/20231114/us-east-1/dynamodb/aws4_request, SignedHeaders=host, Signature=0";

/// Sends one request to the API of `node`.
async fn call(node: &Arc<Database>, operation: &str, body: &Value) -> Result<Value, ApiError> {
    let cluster = &node.cluster;
    let scope = VerifierOptions::new(REGION, Service::DynamoDb.as_str());
    let guard = Guard {
        database: Arc::new(OnceLock::from(Arc::clone(node))),
        authenticator: Authenticator::new(None, scope),
        audit: AuditLog::default(),
        tasks: cluster.tasks.clone(),
        clock: cluster.clock.clone(),
        region: REGION.to_owned(),
        account_id: cluster.identity.founding.account_id.clone(),
        requires_tls: false,
        is_dev: false,
    };
    let (front, metrics) = (Front::new(Arc::clone(&cluster.random)), &mut Default::default());
    let api = Api::new(Arc::new(guard), front, None, ApiMetrics::register(metrics));
    let request = http::Request::post("/")
        .header("authorization", AUTHORIZATION)
        .header("x-amz-date", "20231114T221320Z");
    let (parts, ()) = request.body(()).unwrap().into_parts();
    let operation = Operation::from_name(operation.rsplit('.').next().unwrap()).unwrap();
    let call = ApiCall { operation, body: body.to_string().into() };
    let (memory, mut trail) = (api.memory.reservation(), Trail::default());
    let answer = Box::pin(api.run(call, &parts, &memory, &mut trail)).await?;
    Ok(serde_json::from_slice(&answer).unwrap())
}
