//! PartiQL: all statements are passed on. The cache drops the items that they write.
//!
//! The proxy reads a statement only to learn what it writes. If it cannot, it passes the statement on all the same, because the
//! upstream says what is wrong. If the upstream does not refuse it, the cache drops the table, or everything if that is unclear too.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::Deserialize;
use stator_dax_upstream::answer::{Answer, Refusal};
use stator_dax_upstream::{AnswerMemory, UpstreamAnswer};
use stator_model::operations::{
    BatchExecuteStatementRequest, ExecuteStatementRequest, ExecuteTransactionRequest,
};
use stator_model::partiql::Statement;
use stator_model::{ApiError, AttributeValue, Operation};
use tokio::time::Instant;

use super::keyed_writes::{PartOutcome, Target};
use super::tables_written::TablesWritten;
use super::{Call, Proxy};

impl Proxy {
    /// Sends statements, and drops what they write.
    pub(super) async fn statements(self: &Arc<Self>, call: &Call) -> Result<Answer, Refusal> {
        let statements = statements(call)?;
        for statement in statements.iter().flatten() {
            stator_kit::trace::record_table(statement.table());
        }
        match written(&statements) {
            None => Ok(self.pass_within(call, AnswerMemory::Read(&call.memory)).await),
            Some(written) => match self.targets(&statements).await {
                Some(targets) => self.write_targets(call, targets).await,
                None => self.pass_and_drop(call, written, false).await,
            },
        }
    }

    /// The items that a request of statements writes or checks; `None` unless all of them are known.
    pub(super) async fn targets_of(&self, call: &Call) -> Option<Vec<Target>> {
        self.targets(&statements(call).ok()?).await
    }

    async fn targets(&self, statements: &[Option<Statement>]) -> Option<Vec<Target>> {
        let mut targets = Vec::new();
        for (position, statement) in statements.iter().enumerate() {
            let statement = statement.as_ref()?;
            if statement.is_read() {
                continue;
            }
            let table = self.known_table(statement.table(), Instant::now()).await.ok()?;
            targets.push(Target {
                table_name: statement.table().to_owned(),
                item: Some(statement.target(&table.key_schema)?),
                table,
                position,
                only_checks: matches!(statement, Statement::Exists(_)),
            });
        }
        Some(targets)
    }
}

/// Whether the request writes nothing, so that any node may pass it on.
pub(super) fn only_read(call: &Call) -> bool {
    tables_of(call).is_none()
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
            .map(|one| one.as_ref().ok().and_then(|one| parse(&one.statement, &one.parameters)))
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

/// As [`tables_of`], without the statements of a batch that the upstream has refused in `answer`.
pub(super) fn tables_executed(call: &Call, answer: &UpstreamAnswer) -> Option<TablesWritten> {
    let mut outcomes = outcomes(answer).into_iter();
    let mut statements = statements(call).ok()?;
    statements.retain(|_| outcomes.next() != Some(PartOutcome::Refused));
    written(&statements)
}

/// The outcome of each statement of a batch or of a cancelled transaction. Empty if the answer names none.
pub(super) fn outcomes(answer: &UpstreamAnswer) -> Vec<PartOutcome> {
    #[derive(Default, Deserialize)]
    #[serde(default, rename_all = "PascalCase")]
    struct Parts {
        responses: Vec<Response>,
        cancellation_reasons: Vec<Refusal>,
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
    let of_refusal = |refusal: Refusal, otherwise| match &*refusal.code {
        "ConditionalCheckFailed" | "DuplicateItem" => PartOutcome::FailedCondition,
        "AccessDenied" | "ValidationError" => PartOutcome::Refused,
        _ => otherwise,
    };
    let parts: Parts = serde_json::from_slice(&answer.body).unwrap_or_default();
    if answer.surely_not_executed() {
        let reasons = parts.cancellation_reasons.into_iter();
        return reasons.map(|reason| of_refusal(reason, PartOutcome::Refused)).collect();
    }
    let errors = parts.responses.into_iter().map(|response| response.error);
    errors
        .map(|error| {
            error.map_or(PartOutcome::Executed, |error| of_refusal(error, PartOutcome::Unknown))
        })
        .collect()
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
