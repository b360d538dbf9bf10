//! `operator apply`: applies `Table` manifests to a DynamoDB endpoint without Kubernetes, with the operator's own type and
//! planner.

use std::time::Duration;

use serde_json::Value;
use stator_kit::text::{Syntax, likely_cause};
use thiserror::Error;
use tokio::time::Instant;

use crate::{
    crd::{StorageClusterSpec, Table},
    plan::{
        Health,
        table::{ClusterState, FINALIZER, ServiceState, TableObservation, TableStep, plan},
    },
    service::{ServiceError, TableService},
};

/// How long a table may take to match its manifest.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Between two looks at a table. It is short, because a local node creates a table in milliseconds.
const PERIOD: Duration = Duration::from_millis(100);

const API_VERSION: &str = "stator.dev/v1alpha1";
const TOP_FIELDS: [&str; 5] = ["apiVersion", "kind", "metadata", "spec", "status"];
const OTHER_KINDS: [&str; 11] = [
    "AccessKey",
    "Policy",
    "Role",
    "StorageCluster",
    "DaxCluster",
    "GlobalTable",
    "Backup",
    "ScheduledBackup",
    "Trigger",
    "Migration",
    "RestGateway",
];

/// Why a manifest could not be applied.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ApplyError {
    /// The document is not YAML, or not a manifest of Stator.
    #[error("document {document}: {message}")]
    Manifest {
        /// Counted from 1.
        document: usize,
        /// What is wrong with the document.
        message: String,
    },
    /// The file has no object to apply.
    #[error("the manifest holds no object: {0}")]
    Nothing(&'static str),
    /// The planner or the endpoint refuses the manifest.
    #[error("table {table}: {message}")]
    Refused {
        /// The table that the manifest declares.
        table: String,
        /// The reason for the refusal.
        message: String,
    },
    /// The table did not match its manifest in time.
    #[error("table {table} does not match its manifest after {} s: {message}", TIMEOUT.as_secs())]
    TooLate {
        /// The table that the manifest declares.
        table: String,
        /// What the command was still waiting for.
        message: String,
    },
}

/// Applies every Table in `text`. All documents are read first, so that a mistake in the last one does not leave the first half
/// applied. `say` gets a line for each thing that happens.
///
/// # Errors
///
/// [`ApplyError`] names the document or the table, and the field.
pub async fn apply(
    text: &str,
    service: &dyn TableService,
    say: &mut (dyn FnMut(String) + Send),
) -> Result<(), ApplyError> {
    let mut tables = Vec::new();
    let mut objects = 0;
    for (index, document) in stator_yaml::documents(text).into_iter().enumerate() {
        let refuse = |message: String| ApplyError::Manifest { document: index + 1, message };
        let value = document.map_err(|error| refuse(explained(text, &error)))?;
        for object in members(value) {
            objects += 1;
            tables.extend(read(object, say).map_err(refuse)?);
        }
    }
    if objects == 0 {
        return Err(ApplyError::Nothing(if text.trim().is_empty() {
            "it is empty"
        } else {
            "there are only comments, separators or an empty list"
        }));
    }
    for table in tables {
        apply_table(table, service, say).await?;
    }
    Ok(())
}

/// The parser's message, after the likely cause if there is one.
fn explained(text: &str, error: &stator_yaml::Error) -> String {
    match likely_cause(text, Syntax::Yaml) {
        Some(cause) => format!("{cause} ({error})"),
        None => error.to_string(),
    }
}

/// The objects of a document. A `List`, as `kubectl get --output=yaml` writes it, has several; an empty document has none.
fn members(document: Value) -> Vec<Value> {
    let is_list = document.get("kind").and_then(Value::as_str) == Some("List");
    match document {
        Value::Null => Vec::new(),
        Value::Object(mut list) if is_list => match list.remove("items") {
            Some(Value::Array(items)) => items,
            _ => Vec::new(),
        },
        object => vec![object],
    }
}

/// Reads a Table; returns nothing for a kind that has a meaning only in Kubernetes.
fn read(value: Value, say: &mut (dyn FnMut(String) + Send)) -> Result<Option<Table>, String> {
    let text =
        |path: &str| value.pointer(path).and_then(Value::as_str).unwrap_or_default().to_owned();
    let (api_version, kind) = (text("/apiVersion"), text("/kind"));
    if api_version != API_VERSION {
        return Err(format!("apiVersion: must be {API_VERSION}, not {api_version:?}"));
    }
    if OTHER_KINDS.contains(&kind.as_str()) {
        let advice = match kind.as_str() {
            "Trigger" => "without Kubernetes, use `stator trigger run`",
            "RestGateway" => "without Kubernetes, use `stator gateway`",
            "Migration" => "without Kubernetes, use `stator migrate run`",
            _ => "has no meaning without Kubernetes",
        };
        say(format!("{kind} {}: {advice}; skipped", text("/metadata/name")));
        return Ok(None);
    }
    if kind != "Table" {
        return Err(format!("kind: {kind:?} is unknown; the kind of a table is Table"));
    }
    if !value.get("metadata").is_some_and(Value::is_object) {
        return Err("metadata: is missing or empty".to_owned());
    }
    let fields = value.as_object().into_iter().flat_map(serde_json::Map::keys);
    for name in fields.filter(|name| !TOP_FIELDS.contains(&name.as_str())) {
        say(format!("{name}: unknown field; ignored. Is it indented too little?"));
    }
    let mut table: Table =
        serde_path_to_error::deserialize(&value).map_err(|error| error.to_string())?;
    // It describes the table in the cluster that the manifest was exported from.
    table.status = None;
    if table.spec.stator.as_ref().is_some_and(|stator| stator.restore.is_some()) {
        return Err(
            "spec.stator.restore: only the operator in Kubernetes restores tables".to_owned()
        );
    }
    if table.spec.lists_replicas() {
        return Err("spec.tableReplicas: without Kubernetes, use `stator replica join`".to_owned());
    }
    if !table.spec.grants().is_empty() {
        say("spec.stator.access: has no meaning without Kubernetes; skipped".to_owned());
    }
    let known = serde_json::to_value(&table.spec).unwrap_or_default();
    match unknown_field(value.get("spec").unwrap_or(&Value::Null), &known, "spec") {
        Some(path) => Err(format!("{path}: unknown field")),
        None => Ok(Some(table)),
    }
}

/// The first field that the type does not know. Kubernetes refuses such a field, too (strict field validation).
fn unknown_field(given: &Value, known: &Value, path: &str) -> Option<String> {
    match (given, known) {
        (Value::Object(given), Value::Object(known)) => given.iter().find_map(|(name, value)| {
            let path = format!("{path}.{name}");
            match known.get(name) {
                Some(known) => unknown_field(value, known, &path),
                None if value.is_null() => None,
                None => Some(path),
            }
        }),
        (Value::Array(given), Value::Array(known)) => {
            given.iter().zip(known).enumerate().find_map(|(index, (given, known))| {
                unknown_field(given, known, &format!("{path}[{index}]"))
            })
        }
        _ => None,
    }
}

async fn apply_table(
    mut table: Table,
    service: &dyn TableService,
    say: &mut (dyn FnMut(String) + Send),
) -> Result<(), ApplyError> {
    let name = table.spec.table_name.clone();
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let state = match service.describe(&table.spec).await {
            Ok(Some(table)) => ServiceState::Present(Box::new(table)),
            Ok(None) => ServiceState::Missing,
            Err(error) => ServiceState::Unreachable(error.to_string()),
        };
        let plan = plan(&TableObservation {
            table: table.clone(),
            namespace_deletion_policy: None,
            older_sibling: None,
            cluster: ClusterState::Available,
            default_dax: None,
            defaults: StorageClusterSpec::default(),
            service: state,
            restore: None,
            objection: None,
            creates_default: true,
            loss: None,
            lacks_data: None,
            is_strict: false,
            global: None,
        });
        for event in &plan.events {
            say(event.note.clone());
        }
        // From now on the planner takes the table for one that this manifest has adopted or created.
        if let Some(found) = &plan.service {
            table.status.get_or_insert_default().table_id = Some(found.table_id.clone());
        }
        let message = plan.health.words().1.to_owned();
        if let Health::Terminal { .. } = plan.health {
            return Err(ApplyError::Refused { table: name, message });
        }
        let done = match &plan.step {
            TableStep::Create(spec) => service.create(spec).await.map(|created| {
                table.status.get_or_insert_default().table_id = Some(created.table_id);
                say(format!("table {name} is created"));
            }),
            TableStep::Update { table_name, change } => {
                service.update(table_name, change).await.map(|()| {
                    say(format!("{} of table {name} is changed", change.field()));
                })
            }
            // There is no object to put it on.
            TableStep::AddFinalizer => {
                table.metadata.finalizers = Some(vec![FINALIZER.to_owned()]);
                continue;
            }
            _ if plan.health == Health::Synced => {
                say(format!(
                    "table {name} matches its manifest: {}",
                    service_text(plan.service.as_deref())
                ));
                return Ok(());
            }
            _ => Ok(()),
        };
        let message = match done {
            Ok(()) => message,
            Err(ServiceError::Refused { code, message }) if code != "ResourceInUseException" => {
                return Err(ApplyError::Refused {
                    table: name,
                    message: format!("{code}: {message}"),
                });
            }
            Err(error) => error.to_string(),
        };
        if Instant::now() >= deadline {
            return Err(ApplyError::TooLate { table: name, message });
        }
        tokio::time::sleep(PERIOD).await;
    }
}

fn service_text(table: Option<&crate::plan::table_changes::ServiceTable>) -> String {
    table.map_or_else(String::new, |table| format!("{}, {}", table.status, table.arn))
}

#[cfg(test)]
mod tests {
    use futures::future::BoxFuture;
    use parking_lot::Mutex;

    use super::*;
    use crate::{
        crd::TableSpec,
        plan::{
            table_changes::{ServiceTable, TableChange},
            testing::orders_in_service,
        },
    };

    /// A database with at most one table.
    #[derive(Default)]
    struct OneTable {
        table: Mutex<Option<ServiceTable>>,
    }

    impl TableService for OneTable {
        fn describe<'a>(
            &'a self,
            _: &'a TableSpec,
        ) -> BoxFuture<'a, Result<Option<ServiceTable>, ServiceError>> {
            Box::pin(async { Ok(self.table.lock().clone()) })
        }

        fn names(&self) -> BoxFuture<'_, Result<Vec<String>, ServiceError>> {
            unreachable!("only a storage cluster has guests")
        }

        fn create<'a>(
            &'a self,
            spec: &'a TableSpec,
        ) -> BoxFuture<'a, Result<ServiceTable, ServiceError>> {
            Box::pin(async {
                let table = ServiceTable {
                    key_schema: spec.key_schema.clone(),
                    attribute_definitions: spec.attribute_definitions.clone(),
                    ..orders_in_service()
                };
                *self.table.lock() = Some(table.clone());
                Ok(table)
            })
        }

        fn update<'a>(
            &'a self,
            _: &'a str,
            change: &'a TableChange,
        ) -> BoxFuture<'a, Result<(), ServiceError>> {
            Box::pin(async move {
                if let (Some(table), TableChange::DeletionProtection(enabled)) =
                    (self.table.lock().as_mut(), change)
                {
                    table.deletion_protection_enabled = *enabled;
                }
                Ok(())
            })
        }

        fn delete<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<(), ServiceError>> {
            Box::pin(async { Ok(()) })
        }
    }

    const ORDERS: &str = include_str!("../../examples/orders.yaml");

    async fn applied(service: &OneTable, text: &str) -> Result<Vec<String>, ApplyError> {
        let mut said = Vec::new();
        apply(text, service, &mut |line| said.push(line)).await?;
        Ok(said)
    }

    #[tokio::test]
    async fn the_example_is_created_and_then_left_alone() {
        let service = OneTable::default();
        assert_eq!(applied(&service, ORDERS).await.unwrap()[0], "table orders is created");
        let again = applied(&service, ORDERS).await.unwrap();
        assert!(again[0].contains("adopted"), "{again:?}");
    }

    #[tokio::test]
    async fn an_edit_of_the_file_changes_the_table() {
        let service = OneTable::default();
        applied(&service, ORDERS).await.unwrap();
        applied(&service, &format!("{ORDERS}  deletionProtectionEnabled: true\n")).await.unwrap();
        assert!(service.table.lock().as_ref().unwrap().deletion_protection_enabled);
    }

    #[tokio::test]
    async fn a_mistake_is_named_and_nothing_is_done() {
        let service = OneTable::default();
        let error = applied(&service, &format!("{ORDERS}  billingmode: X\n")).await.unwrap_err();
        assert_eq!(error.to_string(), "document 1: spec.billingmode: unknown field");
        let two =
            format!("{ORDERS}---\napiVersion: dynamodb.services.k8s.aws/v1alpha1\nkind: Table\n");
        let error = applied(&service, &two).await.unwrap_err();
        assert!(
            error.to_string().starts_with("document 2: apiVersion: must be stator.dev/v1alpha1"),
            "{error}"
        );
        assert!(service.table.lock().is_none());
    }

    async fn check_refused(text: &str, expected: &str) {
        let error = applied(&OneTable::default(), text).await.unwrap_err();
        assert_eq!(error.to_string(), expected);
    }

    #[tokio::test]
    async fn a_file_that_holds_nothing_is_no_success() {
        for text in ["", " \n"] {
            check_refused(text, "the manifest holds no object: it is empty").await;
        }
        let comments =
            "the manifest holds no object: there are only comments, separators or an empty list";
        check_refused("# kind: Table\n---\n", comments).await;
        let list = "apiVersion: v1\nkind: List\nitems: []\n";
        check_refused(list, comments).await;
    }

    #[tokio::test]
    async fn what_was_saved_wrongly_is_named() {
        for (text, expected) in [
            (format!("```yaml\n{ORDERS}```\n"), "line 1 is a code fence of Markdown"),
            (ORDERS.replace("  name:", "\tname:"), "line 6 is indented with a tab"),
            (ORDERS.replace("kind: ", "kind:\u{a0}"), "line 4 has a non-ASCII space"),
        ] {
            let error = applied(&OneTable::default(), &text).await.unwrap_err();
            let error = error.to_string();
            assert!(error.starts_with(&format!("document 1: {expected}")), "{error}");
        }
    }

    #[tokio::test]
    async fn what_kubectl_has_written_down_is_applied() {
        let indented = ORDERS.lines().filter(|line| !line.starts_with('#'));
        let indented: String = indented.map(|line| format!("  {line}\n")).collect();
        let text = format!(
            "apiVersion: v1\nkind: List\nitems:\n-{}  status: {{tableID: of-another-cluster}}\n",
            &indented[1..]
        );
        let said = applied(&OneTable::default(), &text).await.unwrap();
        assert_eq!(said[0], "table orders is created");
    }

    #[tokio::test]
    async fn a_value_of_the_wrong_type_is_named_by_its_path() {
        let text = format!("{ORDERS}  provisionedThroughput: {{readCapacityUnits: \"1200\"}}\n");
        let error = applied(&OneTable::default(), &text).await.unwrap_err().to_string();
        let expected = "document 1: spec.provisionedThroughput.readCapacityUnits: invalid type";
        assert!(error.starts_with(expected), "{error}");
    }

    #[tokio::test]
    async fn what_is_not_built_is_refused() {
        let service = OneTable::default();
        let text = format!("{ORDERS}  sseSpecification: {{kmsMasterKeyRef: {{}}}}\n");
        let error = applied(&service, &text).await.unwrap_err();
        assert!(
            error.to_string().contains("kmsMasterKeyRef: not supported by this version"),
            "{error}"
        );
        assert!(service.table.lock().is_none());
    }
}
