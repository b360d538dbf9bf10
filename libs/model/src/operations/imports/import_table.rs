//! ImportTable: makes a new table with the items of files.

use serde::de::MapAccess;
use serde::{Deserialize, Serialize};

use super::{ImportTableDescription, TableCreationParameters};
use crate::error::ApiError;
use crate::json::read::{Member, Members, read_request};
use crate::operations::bodies::{answers, to_json};
use crate::operations::control_wire::ControlWire;
use crate::operations::create_table::CreateTableRequest;
use crate::operations::job_errors::invalid_request;
use crate::operations::member_rules::Given;
use crate::operations::name::Operation;
use crate::operations::s3::{InputCompressionType, S3BucketSource};
use crate::table::TableSettings;

/// A request to import a table. Its members are compared when a `client_token` returns.
#[derive(Clone, Debug, PartialEq)]
pub struct ImportTableRequest {
    /// The files.
    pub s3_bucket_source: S3BucketSource,
    /// The format of the files.
    pub input_format: InputFormat,
    /// How CSV files are written.
    pub csv: Option<CsvOptions>,
    /// How the files are compressed.
    pub input_compression_type: InputCompressionType,
    /// Makes the request repeatable for 8 hours.
    pub client_token: Option<String>,
    /// The settings of the new table.
    pub settings: TableSettings,
}

/// The format of the files of an import.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum InputFormat {
    /// Rows of text. All attributes but keys become strings.
    Csv,
    /// Lines of JSON, with items as in the API.
    DynamodbJson,
    /// Ion.
    Ion,
}

/// How CSV files are written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CsvOptions {
    /// What stands between two values; absent for a comma.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delimiter: Option<char>,
    /// The names of the columns. Without them, the first line of each file has them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub header_list: Option<Vec<String>>,
}

/// How files are written, as the API has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct InputFormatOptions {
    /// How CSV files are written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub csv: Option<CsvOptions>,
}

/// The answer to ImportTable.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ImportTableResponse {
    /// The new import.
    pub import_table_description: ImportTableDescription,
}

answers!(ImportTableResponse);

impl ImportTableRequest {
    /// Reads a request and checks it whole. The service checks the new table like CreateTable.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<ImportTableRequest, ApiError> {
        let given = Given::parse(Operation::ImportTable, body)?;
        let source = given.structure("S3BucketSource").map(S3BucketSource::of);
        let (Some(s3_bucket_source), Some(input_format)) =
            (source, given.word::<InputFormat>("InputFormat"))
        else {
            return Err(ApiError::internal("a request without its required members passed"));
        };
        let csv = given.structure("InputFormatOptions").and_then(|given| given.structure("Csv"));
        if csv.is_some() && input_format != InputFormat::Csv {
            return Err(invalid_request(format_args!(
                "Unsupported InputFormatOptions for the given input format: {}.",
                given.required_text("InputFormat")
            )));
        }
        let NewTable(wire) = read_request(body)?;
        let settings = CreateTableRequest::of(wire)?.settings;
        Ok(ImportTableRequest {
            s3_bucket_source,
            input_format,
            csv: csv.map(|given| CsvOptions {
                delimiter: given.text("Delimiter").and_then(|text| text.chars().next()),
                header_list: given.texts("HeaderList").map(<[String]>::to_vec),
            }),
            input_compression_type: given.word("InputCompressionType").unwrap_or_default(),
            client_token: given.owned("ClientToken"),
            settings,
        })
    }

    /// Writes the request as a client sends it.
    pub fn to_json(&self) -> Vec<u8> {
        #[derive(Serialize)]
        #[serde(rename_all = "PascalCase")]
        struct Body<'a> {
            s3_bucket_source: &'a S3BucketSource,
            input_format: InputFormat,
            #[serde(skip_serializing_if = "Option::is_none")]
            input_format_options: Option<InputFormatOptions>,
            input_compression_type: InputCompressionType,
            #[serde(skip_serializing_if = "Option::is_none")]
            client_token: Option<&'a str>,
            table_creation_parameters: TableCreationParameters,
        }
        to_json(&Body {
            s3_bucket_source: &self.s3_bucket_source,
            input_format: self.input_format,
            input_format_options: self.input_format_options(),
            input_compression_type: self.input_compression_type,
            client_token: self.client_token.as_deref(),
            table_creation_parameters: TableCreationParameters::of(&self.settings),
        })
    }

    pub(super) fn input_format_options(&self) -> Option<InputFormatOptions> {
        self.csv.clone().map(|csv| InputFormatOptions { csv: Some(csv) })
    }
}

/// The `TableCreationParameters` of a request as a request to CreateTable; its other members are not read.
#[derive(Default)]
struct NewTable(ControlWire);

impl Members for NewTable {
    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match name {
            "TableCreationParameters" => {
                let mut parameters = ParametersWire::default();
                value.structure(&mut parameters)?;
                self.0 = parameters.0;
            }
            _ => value.ignore()?,
        }
        Ok(())
    }
}

/// The members of `TableCreationParameters`. CreateTable has more.
#[derive(Default)]
struct ParametersWire(ControlWire);

impl Members for ParametersWire {
    const CLASS: &'static str = "TableCreationParameters";

    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match name {
            "TableName"
            | "AttributeDefinitions"
            | "KeySchema"
            | "BillingMode"
            | "ProvisionedThroughput"
            | "OnDemandThroughput"
            | "SSESpecification"
            | "GlobalSecondaryIndexes"
            | "VectorIndexes" => self.0.member(name, value),
            _ => value.ignore(),
        }
    }
}
