//! The service's errors: one list of codes, one error type, one place that makes its wire shape.
//!
//! Source: developer guide, "Error handling with DynamoDB"; texts observed on the service.

use std::fmt;

use crate::value::Item;
use crate::wording;

mod cancellation;
mod code;
mod throttled;
mod wait;
mod wire;

pub use cancellation::{CancellationCode, CancellationReason};
pub use code::ErrorCode;
pub use throttled::{Throttled, ThrottlingReason, ThroughputLimit, Usage};
pub use wait::Wait;

/// An error as a client sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ApiError {
    /// The kind of error.
    pub code: ErrorCode,
    /// The text, word for word as the service has it; a few errors have none.
    pub message: Option<String>,
    /// The item that failed a condition, when `ReturnValuesOnConditionCheckFailure` asked for it.
    pub item: Option<Item>,
    /// The tables or indexes that were out of capacity.
    pub throttling_reasons: Vec<ThrottlingReason>,
    /// Why a transaction was cancelled: an entry for each of its actions, in their order.
    pub cancellation_reasons: Vec<CancellationReason>,
    /// Whether PutItem, UpdateItem and DeleteItem put a prefix before the text: see [`ValidationScope`].
    pub scope: ValidationScope,
    /// The wait that has taken too long, if that is the cause.
    pub wait: Option<Wait>,
}

/// In the current wording, PutItem, UpdateItem and DeleteItem put `1 validation error detected: ` before the texts of
/// some checks. No other operation does, and in the classic wording none does. The place that raises an error knows
/// the kind of check, and the operation knows whether it is one of the three. Nobody decides by looking at the text,
/// because it may contain the words of a user.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ValidationScope {
    /// The text stands as it is in every operation.
    #[default]
    Bare,
    /// The text gets the prefix. These are the checks on the request alone: malformed numbers, empty and duplicate
    /// sets, `NULL: false`, too many levels, the syntax and size of expressions, redundant parentheses, operands that
    /// must differ, mistakes in the maps of placeholders, the rules of legacy parameters, illegal `ReturnValues`.
    Request,
}

impl ApiError {
    /// An error of that code with a text.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> ApiError {
        ApiError { message: Some(message.into()), ..ApiError::without_message(code) }
    }

    /// An error of that code without a text.
    pub fn without_message(code: ErrorCode) -> ApiError {
        ApiError {
            code,
            message: None,
            item: None,
            throttling_reasons: Vec::new(),
            cancellation_reasons: Vec::new(),
            scope: ValidationScope::Bare,
            wait: None,
        }
    }

    /// A ValidationException whose text is the same in every operation.
    pub fn validation(message: impl Into<String>) -> ApiError {
        ApiError::new(ErrorCode::ValidationException, message)
    }

    /// A ValidationException to which PutItem, UpdateItem and DeleteItem add their prefix.
    pub fn request_validation(message: impl Into<String>) -> ApiError {
        ApiError::validation(message).of_request()
    }

    /// A ValidationException that starts `One or more parameter values were invalid: `.
    pub fn invalid_parameter(message: impl fmt::Display) -> ApiError {
        ApiError::validation(format!("One or more parameter values were invalid: {message}"))
    }

    /// As [`ApiError::invalid_parameter`], with the prefix of PutItem, UpdateItem and DeleteItem.
    pub(crate) fn invalid_request_parameter(message: impl fmt::Display) -> ApiError {
        ApiError::invalid_parameter(message).of_request()
    }

    /// The error for a member that DynamoDB knows and this version does not support.
    pub fn not_supported(member: &str) -> ApiError {
        ApiError::invalid_parameter(format!("{member} is not supported by this version"))
    }

    /// A SerializationException.
    pub fn serialization(message: impl Into<String>) -> ApiError {
        ApiError::new(ErrorCode::SerializationException, message)
    }

    /// The error of an operation on items whose table does not exist.
    pub fn not_found() -> ApiError {
        ApiError::new(ErrorCode::ResourceNotFoundException, "Requested resource not found")
    }

    /// The error of an operation on tables whose table does not exist.
    pub fn table_not_found(table_name: &str) -> ApiError {
        ApiError::new(
            ErrorCode::ResourceNotFoundException,
            format!("Requested resource not found: Table: {table_name} not found"),
        )
    }

    /// The error of a write whose condition was false; `item` is the stored item, if the caller asked for it.
    pub fn conditional_check_failed(item: Option<Item>) -> ApiError {
        ApiError {
            item,
            ..ApiError::new(
                ErrorCode::ConditionalCheckFailedException,
                "The conditional request failed",
            )
        }
    }

    /// An error inside this program. The client sees the text, so it must not hold details.
    pub fn internal(message: impl Into<String>) -> ApiError {
        ApiError::new(ErrorCode::InternalServerError, message)
    }

    /// The node cannot serve the request now; the client may send it again.
    pub fn unavailable(message: impl Into<String>) -> ApiError {
        ApiError::new(ErrorCode::ServiceUnavailable, message)
    }

    /// The same error, to which PutItem, UpdateItem and DeleteItem add their prefix.
    #[must_use]
    pub(crate) fn of_request(self) -> ApiError {
        ApiError { scope: ValidationScope::Request, ..self }
    }

    /// The error in the words of PutItem, UpdateItem and DeleteItem: with their prefix, if its text gets one.
    #[must_use]
    pub fn in_item_write(mut self) -> ApiError {
        if self.scope == ValidationScope::Request {
            self.scope = ValidationScope::Bare;
            let prefix = wording::DETECTED.fill(&[]);
            self.message = self.message.map(|text| format!("{prefix}{text}"));
        }
        self
    }

    /// The HTTP status of the answer.
    pub fn http_status(&self) -> u16 {
        self.code.http_status()
    }
}

impl fmt::Display for ApiError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.message {
            Some(message) => write!(formatter, "{}: {message}", self.code.as_str()),
            None => formatter.write_str(self.code.as_str()),
        }
    }
}

impl std::error::Error for ApiError {}
