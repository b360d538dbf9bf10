//! PartiQL: all statements are passed on. The cache drops the tables that they write.
//!
//! The proxy reads a statement only to learn which tables it writes. If it cannot, it passes the statement on all the
//! same, because the store says what is wrong. If the store does not refuse it, the cache drops everything.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::Deserialize;
use stator_model::operations::{
    BatchExecuteStatementRequest, ExecuteStatementRequest, ExecuteTransactionRequest,
};
use stator_model::partiql::Statement;
use stator_model::{ApiError, AttributeValue, Operation};

use super::tables_written::TablesWritten;
use super::{Call, Proxy};
use crate::answer::Answer;
use crate::upstream::AnswerMemory;

impl Proxy {
    /// Sends statements, and drops the tables that they write.
    pub(super) async fn statements(self: &Arc<Self>, call: &Call) -> Result<Answer, Answer> {
        let statements = statements(call)?;
        for statement in statements.iter().flatten() {
            stator_kit::trace::record_table(statement.table());
        }
        match written(&statements) {
            None => Ok(self.pass_within(call, AnswerMemory::Read(&call.memory)).await),
            Some(written) => self.pass_and_drop(call, written, false).await,
        }
    }
}

/// The statements of the request; `None` for those that cannot be read.
fn statements(call: &Call) -> Result<Vec<Option<Statement>>, ApiError> {
    let parse = |text: &str, parameters: &[AttributeValue]| Statement::parse(text, parameters).ok();
    Ok(match call.operation {
        Operation::ExecuteStatement => {
            let request = ExecuteStatementRequest::parse(&call.body)?;
            vec![parse(&request.statement, &request.parameters)]
        }
        Operation::BatchExecuteStatement => BatchExecuteStatementRequest::parse(&call.body)?
            .statements
            .iter()
            .map(|one| parse(&one.statement, &one.parameters))
            .collect(),
        _ => ExecuteTransactionRequest::parse(&call.body)?
            .transact_statements
            .iter()
            .map(|one| parse(&one.statement, &one.parameters))
            .collect(),
    })
}

/// The tables that the statements may write; `None`: none.
pub(super) fn tables_of(call: &Call) -> Option<TablesWritten> {
    written(&statements(call).ok()?)
}

/// As [`tables_of`], without the statements of a batch that the store has refused in `answer`.
pub(super) fn tables_executed(call: &Call, answer: &[u8]) -> Option<TablesWritten> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Batch {
        responses: Vec<Response>,
    }
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Response {
        error: Option<Refusal>,
    }
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Refusal {
        code: String,
    }
    let mut responses =
        serde_json::from_slice::<Batch>(answer).into_iter().flat_map(|batch| batch.responses);
    let mut statements = statements(call).ok()?;
    statements.retain(|_| {
        let refusal = responses.next().and_then(|response| response.error);
        !refusal.is_some_and(|refusal| matches!(&*refusal.code, "AccessDenied" | "ValidationError"))
    });
    written(&statements)
}

fn written(statements: &[Option<Statement>]) -> Option<TablesWritten> {
    let mut names = BTreeSet::new();
    for statement in statements {
        match statement {
            None => return Some(TablesWritten::Any),
            Some(Statement::Select(_) | Statement::Exists(_)) => {}
            Some(write) => {
                names.insert(write.table().to_owned());
            }
        }
    }
    (!names.is_empty()).then_some(TablesWritten::Named(names))
}
