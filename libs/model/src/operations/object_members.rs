//! The members that several requests or answers share, as they are written.

use std::collections::BTreeMap;

use crate::capacity::ConsumedCapacity;
use crate::json::write::{Object, write_list, write_text};
use crate::operations::parameters::{
    ReturnConsumedCapacity, ReturnItemCollectionMetrics, ReturnValuesOnConditionCheckFailure,
};
use crate::value::Item;

impl Object<'_> {
    /// Writes the `ConsumedCapacity` of a request on one table, if the answer has it.
    pub(crate) fn optional_capacity(&mut self, capacity: Option<&ConsumedCapacity>) {
        if let Some(capacity) = capacity {
            capacity.write(self.member("ConsumedCapacity"));
        }
    }

    /// Writes the `ConsumedCapacity` of a batch, a report for each table, if the answer has it.
    pub(crate) fn optional_capacities(&mut self, capacities: Option<&[ConsumedCapacity]>) {
        if let Some(capacities) = capacities {
            write_list(capacities, self.member("ConsumedCapacity"), ConsumedCapacity::write);
        }
    }

    /// Writes `ExpressionAttributeNames` and `ExpressionAttributeValues`, if the request has them.
    pub(crate) fn placeholders(
        &mut self,
        names: &Option<BTreeMap<String, String>>,
        values: &Option<Item>,
    ) {
        if let Some(names) = names {
            let mut object = Object::begin(self.member("ExpressionAttributeNames"));
            for (placeholder, name) in names {
                write_text(name, object.member(placeholder));
            }
            object.end();
        }
        self.request_item("ExpressionAttributeValues", values.as_ref());
    }

    /// Writes those `Return…` parameters of a write that are not `NONE`.
    pub(crate) fn write_reports(
        &mut self,
        capacity: ReturnConsumedCapacity,
        metrics: ReturnItemCollectionMetrics,
        on_failure: ReturnValuesOnConditionCheckFailure,
    ) {
        self.capacity_mode(capacity);
        if metrics != ReturnItemCollectionMetrics::None {
            self.text("ReturnItemCollectionMetrics", metrics.as_str());
        }
        if on_failure != ReturnValuesOnConditionCheckFailure::None {
            self.text("ReturnValuesOnConditionCheckFailure", on_failure.as_str());
        }
    }

    /// Writes `ReturnConsumedCapacity` unless it is `NONE`.
    pub(crate) fn capacity_mode(&mut self, capacity: ReturnConsumedCapacity) {
        if capacity != ReturnConsumedCapacity::None {
            self.text("ReturnConsumedCapacity", capacity.as_str());
        }
    }
}
