//! The `Table` that a `GlobalTable` writes for a local replica.

use serde_json::json;

use super::{Child, labels};
use crate::{crd::TableSpec, plan::global_table::LocalReplica};

const TABLE: (&str, &str, &str) = ("stator.dev/v1alpha1", "Table", "tables");

/// It has no owner. Under the deletion policy `delete`, garbage collection would delete the items with the `GlobalTable`.
/// Its grants stay too, so the applications of a detached replica keep working.
pub fn table(spec: &TableSpec, replica: &LocalReplica, namespace: &str) -> Child {
    let mut spec = spec.clone();
    spec.stator.get_or_insert_default().storage_cluster = Some(replica.cluster.clone());
    Child::new(
        TABLE,
        namespace,
        replica.table.clone(),
        None,
        &labels("replica", &[]),
        json!({"spec": spec}),
    )
}
