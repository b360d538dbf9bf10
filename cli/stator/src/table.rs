//! What the client has to know of a table.

use anyhow::{Context as _, Result, bail};
use futures::{StreamExt as _, stream};
use serde::Deserialize;
use serde_json::{Value, json};
use stator_client::{CallError, Client};
use stator_exchange::TableKeys;
use stator_model::operations::job_errors::RESTORE_FAILURE_SEPARATOR;
use stator_model::table::{AttributeDefinition, KeySchemaElement, KeyType};
use stator_model::table::{VectorIndex, VectorIndexDescription};
use stator_model::{AttributeValue, ErrorCode, KeyAttribute};

/// How many names of other tables a message has.
const NAMES_SHOWN_MAX: usize = 10;
/// How many tables are described at the same time.
const REQUESTS_MAX: usize = 8;

/// A table that can be read and written.
#[derive(Debug)]
pub struct Table {
    /// The name that requests use for the table.
    pub name: String,
    /// The attributes of the primary key.
    pub keys: TableKeys,
    /// As the service last counted them, hours ago perhaps.
    pub item_count: u64,
    pub(crate) description: Description,
}

/// The parts of DescribeTable's answer that are used here.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Description {
    pub(crate) table_name: String,
    pub(crate) table_id: String,
    pub(crate) table_status: String,
    pub(crate) key_schema: Vec<KeySchemaElement>,
    pub(crate) attribute_definitions: Vec<AttributeDefinition>,
    pub(crate) item_count: u64,
    pub(crate) table_size_bytes: u64,
    pub(crate) global_secondary_indexes: Vec<Index>,
    pub(crate) local_secondary_indexes: Vec<Index>,
    pub(crate) vector_indexes: Vec<VectorIndexDescription>,
    pub(crate) replicas: Vec<Value>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Index {
    pub(crate) index_name: String,
    /// A local index has none.
    pub(crate) index_status: Option<String>,
    pub(crate) key_schema: Vec<KeySchemaElement>,
    pub(crate) projection: Value,
    pub(crate) item_count: u64,
}

/// The key of a table or an index. That of a global index may have several attributes in each part.
#[derive(Debug)]
pub(crate) struct Key {
    /// Those of the partition key come first.
    pub(crate) attributes: Vec<KeyAttribute>,
    pub(crate) partition_attributes: usize,
}

impl Table {
    /// # Errors
    /// There is no such table, or it is being created or deleted.
    pub async fn describe(client: &Client, name: String) -> Result<Self> {
        let description = Description::read(&describe_or_explain(client, &name).await?)?;
        description.check_accessible()?;
        // A replica that hands over its last writes still serves reads.
        let is_draining =
            description.table_status == "DELETING" && !description.replicas.is_empty();
        if !is_draining && !matches!(description.table_status.as_str(), "ACTIVE" | "UPDATING") {
            bail!("the table {name} is {}", description.table_status);
        }
        let keys =
            TableKeys::described(&description.key_schema, &description.attribute_definitions);
        let keys = keys.context("DescribeTable returned no key schema")?;
        Ok(Self { name, keys, item_count: description.item_count, description })
    }

    /// `None` if the caller may not describe the table.
    pub(crate) async fn describe_if_allowed(client: &Client, name: &str) -> Result<Option<Self>> {
        let is_denial = |error: &CallError| error.has_code(ErrorCode::AccessDeniedException);
        match Self::describe(client, name.to_owned()).await {
            Err(error) if error.downcast_ref().is_some_and(is_denial) => Ok(None),
            described => described.map(Some),
        }
    }

    pub(crate) fn vector_indexes(&self) -> Vec<&str> {
        self.description.vector_indexes.iter().map(|it| it.index.index_name.as_str()).collect()
    }

    /// The key of the table, or of one of its indexes.
    pub(crate) fn key(&self, index: Option<&str>) -> Result<Key> {
        let description = &self.description;
        let Some(name) = index else { return Ok(description.key(&description.key_schema)) };
        if let Some(index) = description.indexes().find(|index| index.index_name == name) {
            return Ok(description.key(&index.key_schema));
        }
        if self.vector_indexes().contains(&name) {
            bail!("{name} is a vector index: use the command `search`");
        }
        let names: Vec<&str> = description.indexes().map(|index| &*index.index_name).collect();
        let others = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
        bail!("the table {} has no index {name:?}; it has {others}", self.name)
    }
}

impl Description {
    pub(crate) fn read(described: &Value) -> Result<Self> {
        Self::deserialize(described).context("the answer to DescribeTable cannot be read")
    }

    pub(crate) fn check_accessible(&self) -> Result<()> {
        if self.table_status == "INACCESSIBLE_ENCRYPTION_CREDENTIALS" {
            bail!(
                "the table {} is closed, because its encryption key is inaccessible",
                self.table_name
            );
        }
        Ok(())
    }

    pub(crate) fn indexes(&self) -> impl Iterator<Item = &Index> {
        self.global_secondary_indexes.iter().chain(&self.local_secondary_indexes)
    }

    pub(crate) fn key(&self, schema: &[KeySchemaElement]) -> Key {
        let attribute = |element: &KeySchemaElement| {
            let name = element.attribute_name.clone();
            let mut definitions = self.attribute_definitions.iter();
            let definition = definitions.find(|definition| definition.attribute_name == name)?;
            Some(KeyAttribute { name, scalar_type: definition.attribute_type })
        };
        let partition = schema.iter().filter(|element| element.key_type == KeyType::Hash);
        Key {
            attributes: schema.iter().filter_map(attribute).collect(),
            partition_attributes: partition.count(),
        }
    }
}

impl Key {
    /// "customerId (S), orderId (N)".
    pub(crate) fn shown(&self) -> String {
        let shown = |key: &KeyAttribute| format!("{} ({})", key.name, key.scalar_type.as_str());
        self.attributes.iter().map(shown).collect::<Vec<_>>().join(", ")
    }
}

/// The member `Table` of DescribeTable's answer.
pub(crate) async fn describe(client: &Client, name: &str) -> Result<Value, CallError> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Described {
        table: Value,
    }
    let described: Described = client.read("DescribeTable", &json!({"TableName": name})).await?;
    Ok(described.table)
}

/// As [`describe`]. If there is no such table, the error names those that there are.
pub(crate) async fn describe_or_explain(client: &Client, name: &str) -> Result<Value> {
    match describe(client, name).await {
        Err(error) if error.has_code(ErrorCode::ResourceNotFoundException) => {
            if let Some((_, reason)) = error.to_string().split_once(RESTORE_FAILURE_SEPARATOR) {
                bail!("table {name:?} could not be restored: {reason}");
            }
            let Ok(mut others) = names(client).await else { return Err(error.into()) };
            if others.is_empty() {
                bail!("there is no table {name:?}, nor any other in the Region {}", client.region);
            }
            if others.len() > NAMES_SHOWN_MAX {
                others.truncate(NAMES_SHOWN_MAX);
                others.push("…".to_owned());
            }
            bail!("there is no table {name:?}; the tables are {}", others.join(", "))
        }
        described => Ok(described?),
    }
}

/// The names of all tables, in their order.
pub(crate) async fn names(client: &Client) -> Result<Vec<String>, CallError> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Page {
        table_names: Vec<String>,
        last_evaluated_table_name: Option<String>,
    }
    let mut names = Vec::new();
    let mut request = json!({});
    loop {
        let page: Page = client.read("ListTables", &request).await?;
        names.extend(page.table_names);
        let Some(last) = page.last_evaluated_table_name else { return Ok(names) };
        request = json!({"ExclusiveStartTableName": last});
    }
}

/// Describes all tables. A table that the caller may not describe has only its name.
pub(crate) async fn describe_all(client: &Client) -> Result<Vec<Value>> {
    let names = names(client).await?;
    let calls = names.iter().map(|name| async move { (name, describe(client, name).await) });
    let mut answers = stream::iter(calls).buffered(REQUESTS_MAX);
    let mut tables = Vec::new();
    while let Some((name, answer)) = answers.next().await {
        match answer {
            Ok(table) => tables.push(table),
            Err(error) if error.has_code(ErrorCode::ResourceNotFoundException) => {}
            Err(error) if error.has_code(ErrorCode::AccessDeniedException) => {
                tables.push(json!({"TableName": name}));
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(tables)
}

/// Returns why changes do not pass between a described table and one of its replicas.
pub(crate) fn replication_problem(described: &Value) -> Option<&str> {
    let replicas = described.get("Replicas")?.as_array()?;
    replicas.iter().find_map(|replica| replica.get("ReplicaStatusDescription")?.as_str())
}

/// Whether the index takes the value of its vector attribute.
pub(crate) fn is_vector_of(index: &VectorIndex, value: &AttributeValue) -> bool {
    matches!(value, AttributeValue::L(numbers)
        if numbers.len() == usize::from(index.dimensions) && numbers.iter().all(|it| it.to_f32().is_some()))
}
