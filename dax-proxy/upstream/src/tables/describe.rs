//! What the proxy reads of an answer to `DescribeTable`.

use serde::Deserialize;
use stator_dax_cache::TableId;
use stator_model::{KeyAttribute, KeySchema, ScalarType};

use crate::UpstreamAnswer;

pub struct Described {
    pub id: TableId,
    pub key_schema: KeySchema,
    pub stream_arn: Option<String>,
}

impl Described {
    /// `None` for an error, and for an answer without a key schema.
    pub(super) fn parse(answer: &UpstreamAnswer) -> Option<Self> {
        if !answer.is_success() {
            return None;
        }
        let answer: DescribeAnswer = serde_json::from_slice(&answer.body).ok()?;
        let table = answer.table;
        let attribute = |key_type: &str| {
            let element = table.key_schema.iter().find(|element| element.key_type == key_type)?;
            let definition = table
                .attribute_definitions
                .iter()
                .find(|definition| definition.attribute_name == element.attribute_name)?;
            Some(KeyAttribute {
                name: element.attribute_name.clone(),
                scalar_type: ScalarType::from_name(&definition.attribute_type)?,
            })
        };
        let partition_key = attribute("HASH")?;
        let sort_key = attribute("RANGE");
        if sort_key.is_none() && table.key_schema.len() > 1 {
            return None;
        }
        // If an endpoint gives no table ids, ARN and time of creation identify the table.
        let id = match &table.table_id {
            Some(id) => TableId::from_text(id),
            None => {
                let (arn, created) = (table.table_arn?, table.creation_date_time?);
                TableId::from_text(&format!("{arn} {created}"))
            }
        };
        let is_streamed = table.stream_specification.is_some_and(|stream| stream.stream_enabled);
        Some(Self {
            id,
            key_schema: KeySchema { partition_key, sort_key },
            stream_arn: table.latest_stream_arn.filter(|_| is_streamed),
        })
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DescribeAnswer {
    table: TableAnswer,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct TableAnswer {
    table_id: Option<String>,
    table_arn: Option<String>,
    creation_date_time: Option<serde_json::Number>,
    key_schema: Vec<KeySchemaElement>,
    #[serde(default)]
    attribute_definitions: Vec<AttributeDefinition>,
    latest_stream_arn: Option<String>,
    stream_specification: Option<StreamSpecification>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct StreamSpecification {
    stream_enabled: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct KeySchemaElement {
    attribute_name: String,
    key_type: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AttributeDefinition {
    attribute_name: String,
    attribute_type: String,
}
