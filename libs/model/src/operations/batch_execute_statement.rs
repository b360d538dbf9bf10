//! BatchExecuteStatement: runs up to 25 PartiQL statements, each by itself.

use crate::error::{ApiError, ErrorCode};
use crate::json::read::{Context, List, NewStructure};
use crate::limits;
use crate::operations::constraints::Constraints;
use crate::operations::parameters::ReturnConsumedCapacity;
use crate::operations::parts_wire::PartsWire;
use crate::operations::statements::{ConstrainedStatements, StatementRequest, StatementWire};

/// A parsed BatchExecuteStatement request.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BatchExecuteStatementRequest {
    /// The statements, 1 to 25. An invalid parameter fails only its own statement.
    pub statements: Vec<Result<StatementRequest, ApiError>>,
    /// Whether the answer reports the capacity that the statements consumed.
    pub return_consumed_capacity: ReturnConsumedCapacity,
}

impl BatchExecuteStatementRequest {
    /// Reads a request and makes the checks that come before statements are parsed.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<BatchExecuteStatementRequest, ApiError> {
        let parts = ("Statements", List(NewStructure::<StatementWire<false>>::new()));
        let accepted = &["ReturnConsumedCapacity"];
        let mut wire = PartsWire::read(body, &Context::default(), parts, accepted)?;
        let mut constraints = Constraints::default();
        let statements = ConstrainedStatements::new(
            "statements",
            wire.parts.take(),
            limits::BATCH_STATEMENTS_MAX,
            &mut constraints,
        );
        let return_consumed_capacity = wire.capacity(&mut constraints);
        constraints.finish()?;
        Ok(BatchExecuteStatementRequest {
            statements: statements.check_values().collect(),
            return_consumed_capacity,
        })
    }
}

/// The code under which the answer to a batch reports the error of one statement.
pub fn batch_statement_error_code(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::ConditionalCheckFailedException => "ConditionalCheckFailed",
        ErrorCode::DuplicateItemException => "DuplicateItem",
        ErrorCode::ResourceNotFoundException => "ResourceNotFound",
        ErrorCode::ItemCollectionSizeLimitExceededException => "ItemCollectionSizeLimitExceeded",
        ErrorCode::RequestLimitExceeded => "RequestLimitExceeded",
        ErrorCode::ProvisionedThroughputExceededException => "ProvisionedThroughputExceeded",
        ErrorCode::TransactionConflictException => "TransactionConflict",
        ErrorCode::ThrottlingException => "ThrottlingError",
        ErrorCode::AccessDeniedException => "AccessDenied",
        ErrorCode::InternalServerError | ErrorCode::ServiceUnavailable => "InternalServerError",
        _ => "ValidationError",
    }
}
