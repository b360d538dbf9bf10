//! Compares the vector indexes of a table with its manifest. The operator manages them only if the manifest has their list.

use super::{ServiceTable, TableChange};
use crate::crd::{TableSpec, vector_index::VectorIndex};

/// A vector index as DescribeTable reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceVectorIndex {
    /// The settings.
    pub index: VectorIndex,
    /// `IndexStatus`.
    pub status: String,
}

/// Returns what no change can bring about.
pub(super) fn mismatch(spec: &TableSpec, table: &ServiceTable) -> Option<String> {
    let differs = |wanted: &&VectorIndex| {
        find(table, wanted)
            .is_some_and(|real| real.status != "DELETING" && sorted(&real.index) != sorted(wanted))
    };
    let name = &spec.vector_indexes.iter().flatten().find(differs)?.index_name;
    Some(format!(
        "spec.vectorIndexes: {name} exists with other settings; an index cannot be changed: give the new one another name"
    ))
}

pub(super) fn busy(table: &ServiceTable) -> Option<String> {
    let real = table.vector_indexes.iter().find(|real| real.status != "ACTIVE")?;
    Some(format!("index {} is {}", real.index.index_name, real.status))
}

pub(super) fn deletion(spec: &TableSpec, table: &ServiceTable) -> Option<TableChange> {
    let (wanted, mut names) = (
        spec.vector_indexes.as_ref()?,
        table.vector_indexes.iter().map(|real| &real.index.index_name),
    );
    names
        .find(|name| wanted.iter().all(|index| index.index_name != **name))
        .cloned()
        .map(TableChange::DeleteVectorIndex)
}

pub(super) fn creation(spec: &TableSpec, table: &ServiceTable) -> Option<TableChange> {
    let index =
        spec.vector_indexes.iter().flatten().find(|wanted| find(table, wanted).is_none())?;
    Some(TableChange::CreateVectorIndex {
        index: Box::new(index.clone()),
        attribute_definitions: spec.attribute_definitions.clone(),
    })
}

fn find<'a>(table: &'a ServiceTable, wanted: &VectorIndex) -> Option<&'a ServiceVectorIndex> {
    table.vector_indexes.iter().find(|real| real.index.index_name == wanted.index_name)
}

fn sorted(index: &VectorIndex) -> VectorIndex {
    let mut index = index.clone();
    index.search_schema.get_or_insert_default().sort();
    index.projection.non_key_attributes.get_or_insert_default().sort();
    index
}
