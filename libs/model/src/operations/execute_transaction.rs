//! ExecuteTransaction: runs up to 100 PartiQL statements, all or none.

use crate::error::ApiError;
use crate::json::read::{Context, List, NewStructure};
use crate::limits;
use crate::operations::constraints::{Constraints, check_request_token};
use crate::operations::parameters::ReturnConsumedCapacity;
use crate::operations::parts_wire::PartsWire;
use crate::operations::statements::{ConstrainedStatements, StatementRequest, StatementWire};

/// A parsed ExecuteTransaction request.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ExecuteTransactionRequest {
    /// The statements, 1 to 100: all of them read, or none does.
    pub transact_statements: Vec<StatementRequest>,
    /// Makes a repetition of the request within ten minutes do nothing.
    pub client_request_token: Option<String>,
    /// Whether the answer reports the capacity that the transaction consumed.
    pub return_consumed_capacity: ReturnConsumedCapacity,
}

const ACCEPTED: &[&str] = &["ClientRequestToken", "ReturnConsumedCapacity"];

impl ExecuteTransactionRequest {
    /// Reads a request and makes the checks that come before statements are parsed.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<ExecuteTransactionRequest, ApiError> {
        let parts = ("TransactStatements", List(NewStructure::<StatementWire<true>>::new()));
        let mut wire = PartsWire::read(body, &Context::default(), parts, ACCEPTED)?;
        check_request_token(wire.client_request_token.as_deref())?;
        let mut constraints = Constraints::default();
        let statements = ConstrainedStatements::new(
            "transactStatements",
            wire.parts.take(),
            limits::TRANSACTION_STATEMENTS_MAX,
            &mut constraints,
        );
        let return_consumed_capacity = wire.capacity(&mut constraints);
        constraints.finish()?;
        Ok(ExecuteTransactionRequest {
            transact_statements: statements.check_values().collect::<Result<_, _>>()?,
            client_request_token: wire.client_request_token,
            return_consumed_capacity,
        })
    }
}
