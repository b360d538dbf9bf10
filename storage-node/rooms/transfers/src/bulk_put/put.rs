//! Puts records concurrently. Records with the same key are put in file order.

use std::sync::Arc;

use futures::future::try_join_all;
use stator_backups::retry::{JobError, RetryBudget};
use stator_catalog::Table;
use stator_catalog::message::WriteOutcome;
use stator_catalog::rows::WrittenBytesRow;
use stator_core::routing::REQUEST_TIMEOUT;
use stator_core::routing::finality::{NamedCall, WriteError};
use stator_exchange::PutCondition;
use stator_items::write::{Acknowledged, ItemWrite, WriteTexts};
use stator_model::capacity::write_units;
use stator_model::error::{ApiError, ErrorCode};
use stator_model::operations::{Authorized, PutItemRequest, WriteCondition};
use stator_model::value::{Item, item_size_bytes};
use stator_table::IndexKind;
use stator_table::{ReturnValues, WriteAction, WriteOperation};
use tokio::time::Instant;

use super::super::bucket::TransferFailure;
use super::super::import::check;
use super::records::{BadRecord, Record};
use super::{BulkPut, CANCELLED};
use crate::Transfers;

/// The number of concurrent writes. The log batches them.
const WRITES_AT_ONCE: u64 = 128;

/// The outcome of putting a record.
#[derive(Debug)]
pub(super) enum Put {
    Written(WriteOutcome),
    /// The record's condition check failed.
    Unfulfilled {
        new: Item,
        old: Option<Item>,
    },
    /// The record is malformed, or invalid for this table.
    Refused {
        reason: String,
        item: Option<Item>,
        /// The raw record, if it could not be parsed.
        text: Vec<u8>,
    },
}

/// Adds a write's cost to the bytes of the table and its indexes, at 1,024 bytes for each write unit.
pub(super) fn add_written_bytes(written: &mut WrittenBytesRow, outcome: &WriteOutcome) {
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a write has some hundred units at most"
    )]
    let bytes = |units: f64| (units * 1_024.0) as u64;
    written.table += bytes(outcome.units);
    for index in &outcome.index_units {
        let (indexes, prefix) = match index.kind {
            IndexKind::Local => (&mut written.local_indexes, ""),
            IndexKind::Global => (&mut written.global_indexes, ""),
            IndexKind::Vector => (&mut written.global_indexes, WrittenBytesRow::VECTOR_PREFIX),
        };
        *indexes.entry(format!("{prefix}{}", index.name)).or_default() += bytes(index.units);
    }
}

impl Transfers {
    /// Puts all records. Returns each record's index in the file, and its outcome.
    pub(super) async fn put_records(
        &self,
        work: &BulkPut,
        table: &Arc<Table>,
        records: Vec<Record>,
    ) -> Result<Vec<(u64, Put)>, TransferFailure> {
        let mut lanes: Vec<Vec<Record>> = (0..WRITES_AT_ONCE).map(|_| Vec::new()).collect();
        for record in records {
            let key = record.put.as_ref().ok();
            let key = key.and_then(|(item, _)| table.key_schema.key_of_item(item).ok());
            let hash = key.map_or(record.index, |key| {
                let mut sort = Vec::new();
                key.encode_sort(&mut sort);
                key.partition_hash() ^ xxhash_rust::xxh3::xxh3_64(&sort)
            });
            let lane = usize::try_from(hash % WRITES_AT_ONCE).unwrap_or(0);
            if let Some(lane) = lanes.get_mut(lane) {
                lane.push(record);
            }
        }
        let puts = lanes.into_iter().map(|lane| async {
            let mut puts = Vec::with_capacity(lane.len());
            for Record { index, put } in lane {
                let put = match put {
                    Ok((item, condition)) => self.put_record(work, table, item, condition).await?,
                    Err(BadRecord { reason, text }) => Put::Refused { reason, item: None, text },
                };
                puts.push((index, put));
            }
            Ok::<_, TransferFailure>(puts)
        });
        let puts = try_join_all(puts).await?;
        let mut puts: Vec<_> = puts.into_iter().flatten().collect();
        puts.sort_by_key(|(index, _)| *index);
        Ok(puts)
    }

    /// Puts one item at the bulk put's rate, and retries transient errors.
    /// An invalid item or a failed condition is an outcome. An `Err` ends the whole bulk put.
    async fn put_record(
        &self,
        work: &BulkPut,
        table: &Arc<Table>,
        item: Item,
        condition: Option<PutCondition>,
    ) -> Result<Put, TransferFailure> {
        let write = match item_write(table, &item, condition) {
            Ok(write) => write,
            Err(error) => return Ok(refused(error, item)),
        };
        let about = write_units(0, item_size_bytes(&item));
        let mut retry_budget = RetryBudget::new();
        // With one name for all attempts, an unanswered one cannot overwrite a later write.
        let name = self.cluster.request_id().0;
        let mut call = NamedCall { caller: 0, name, is_retry: false, needs_values: false };
        loop {
            work.rate.take(about).await;
            let deadline = Instant::now() + REQUEST_TIMEOUT;
            let error = match self.items.write_for(Some(call), &write, deadline).await {
                Ok(Acknowledged { outcome, .. }) => {
                    let of_indexes = outcome.index_units.iter().map(|index| index.units);
                    work.rate.correct(outcome.units + of_indexes.sum::<f64>() - about);
                    return Ok(Put::Written(outcome));
                }
                Err(WriteError::Final(error)) => error,
                Err(WriteError::Unknown(error)) => {
                    call.is_retry = true;
                    error
                }
            };
            match error.code {
                ErrorCode::ConditionalCheckFailedException => {
                    return Ok(Put::Unfulfilled { new: item, old: error.item });
                }
                ErrorCode::ResourceNotFoundException => {
                    let code = "DynamoDBResourceNotFoundException";
                    return Err(TransferFailure::new(code, "The table was deleted"));
                }
                ErrorCode::ValidationException
                | ErrorCode::ItemCollectionSizeLimitExceededException => {
                    return Ok(refused(error, item));
                }
                // The table is throttled, the item is locked, or its leader is unavailable.
                _ => retry_budget.wait(JobError::Transient(error.to_string())).await?,
            }
            if self.is_cancelling(work.id) {
                return Err(TransferFailure::new(CANCELLED, "The bulk operation was cancelled."));
            }
        }
    }
}

fn refused(error: ApiError, item: Item) -> Put {
    let reason = error.message.unwrap_or_default();
    Put::Refused { reason, item: Some(item), text: Vec::new() }
}

/// Validates `item` and `condition`, and returns the write. A failed condition returns the old item, for the report.
fn item_write(
    table: &Arc<Table>,
    item: &Item,
    condition: Option<PutCondition>,
) -> Result<ItemWrite, ApiError> {
    let key = check(table, item)?;
    let (mut parsed, mut texts) = (None, WriteTexts::default());
    if let Some(PutCondition { expression, names, values }) = condition {
        let request = PutItemRequest {
            table_name: table.row.name.clone(),
            condition: WriteCondition {
                condition_expression: Some(expression),
                expression_attribute_names: names,
                expression_attribute_values: values,
                ..WriteCondition::default()
            },
            ..PutItemRequest::default()
        };
        // The bulk put was authorized when it was started.
        let validated = Authorized::new(request, |_| Ok(()))?.validate()?;
        if let Some(condition) = &validated.condition {
            table.check_scalar_keys(condition)?;
        }
        parsed = validated.condition;
        texts.condition = validated.texts.condition;
        texts.names = validated.texts.names;
        texts.values = validated.texts.values;
    }
    let operation = WriteOperation {
        action: WriteAction::Put(item.clone()),
        condition: parsed,
        return_values: ReturnValues::None,
        return_item_on_failure: true,
    };
    Ok(ItemWrite { table: Arc::clone(table), key, operation, texts })
}
