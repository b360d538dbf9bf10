use super::{body, text};
use crate::error::{ApiError, ErrorCode};
use crate::operations::*;
use crate::table::{BillingMode, table_arn};

const ID: JobId = JobId { millis: 1_489_602_797_149, random: 0x73d8_d5bc };
const SOURCE: &str = r#""S3BucketSource":{"S3Bucket":"bucket","S3KeyPrefix":"data"}"#;
const CSV: &str = r#""InputFormat":"CSV""#;
const ION: &str = r#""InputFormat":"ION""#;
const KEY: &str = r#""AttributeDefinitions":[{"AttributeName":"pk","AttributeType":"S"}],
    "KeySchema":[{"AttributeName":"pk","KeyType":"HASH"}]"#;
const ON_DEMAND: &str = r#""BillingMode":"PAY_PER_REQUEST""#;

fn table(parts: &[&str]) -> String {
    let parts = [&[r#""TableName":"orders""#, KEY][..], parts].concat();
    format!(r#""TableCreationParameters":{{{}}}"#, parts.join(","))
}

fn import(parts: &[&str]) -> Result<ImportTableRequest, ApiError> {
    let request = ImportTableRequest::parse(&body(&[&[SOURCE][..], parts].concat()))?;
    assert_eq!(ImportTableRequest::parse(&request.to_json()).as_ref(), Ok(&request));
    Ok(request)
}

#[test]
fn an_import_tells_how_files_are_written() {
    let plain = import(&[CSV, &table(&[ON_DEMAND])]).unwrap();
    assert_eq!((plain.csv, plain.input_compression_type), (None, InputCompressionType::None));
    assert_eq!(plain.s3_bucket_source.s3_key_prefix.as_deref(), Some("data"));
    assert_eq!(plain.settings.billing_mode, BillingMode::PayPerRequest);
    let options = r#""InputFormatOptions":{"Csv":{"Delimiter":"\t","HeaderList":["pk","größe"]}}"#;
    let gzip = r#""InputCompressionType":"GZIP""#;
    let given = import(&[CSV, options, gzip, &table(&[ON_DEMAND])]).unwrap();
    let csv = given.csv.unwrap();
    assert_eq!(csv.delimiter, Some('\t'));
    assert_eq!(csv.header_list.unwrap(), ["pk", "größe"]);
    assert_eq!(given.input_compression_type, InputCompressionType::Gzip);
    let refused = |parts: &[&str]| text(import(parts).unwrap_err());
    assert_eq!(
        refused(&[ION, options, &table(&[ON_DEMAND])]),
        "Invalid Request: Unsupported InputFormatOptions for the given input format: ION."
    );
    let two = r#""InputFormatOptions":{"Csv":{"Delimiter":";;"}}"#;
    assert!(refused(&[CSV, two, &table(&[ON_DEMAND])]).starts_with(
        r"2 validation errors detected: Value ';;' at 'inputFormatOptions.csv.delimiter' failed to satisfy constraint: Member must satisfy regular expression pattern: [,;:|\t ]; "
    ));
}

#[test]
fn the_new_table_is_checked_like_one_that_is_created() {
    let wrong = "One or more parameter values were invalid: ";
    let refused = |parts: &[&str]| text(import(&[ION, &table(parts)]).unwrap_err());
    assert_eq!(
        refused(&[]),
        format!(
            "{wrong}ReadCapacityUnits and WriteCapacityUnits must both be specified when BillingMode is \
             PROVISIONED"
        )
    );
    let units = r#""ProvisionedThroughput":{"ReadCapacityUnits":1,"WriteCapacityUnits":1}"#;
    assert_eq!(
        refused(&[units, r#""OnDemandThroughput":{"MaxWriteRequestUnits":1}"#]),
        format!(
            "{wrong}MaxWriteRequestUnits for OnDemandThroughput cannot be specified when table BillingMode \
             is PROVISIONED."
        )
    );
    assert_eq!(
        text(import(&[ION, r#""TableCreationParameters":{}"#]).unwrap_err()),
        "3 validation errors detected: Value null at 'tableCreationParameters.tableName' failed to satisfy \
         constraint: Member must not be null; Value null at 'tableCreationParameters.attributeDefinitions' \
         failed to satisfy constraint: Member must not be null; Value null at \
         'tableCreationParameters.keySchema' failed to satisfy constraint: Member must not be null"
    );
    // CreateTable has these members, and ImportTable has not.
    let more = r#""StreamSpecification":1,"Tags":2,"LocalSecondaryIndexes":[]"#;
    assert!(import(&[ION, &table(&[ON_DEMAND, more])]).is_ok());
    let encrypted = r#""SSESpecification":{"Enabled":true,"SSEType":"KMS","KMSMasterKeyId":"k"}"#;
    let index = r#""GlobalSecondaryIndexes":[{"IndexName":"all","Projection":{"ProjectionType":"ALL"},
        "KeySchema":[{"AttributeName":"pk","KeyType":"HASH"}]}]"#;
    let full = import(&[ION, &table(&[ON_DEMAND, encrypted, index])]).unwrap().settings;
    assert_eq!(full.global_secondary_indexes.len(), 1);
    assert_eq!(full.sse_specification.unwrap().kms_master_key_id.as_deref(), Some("k"));
}

#[test]
fn an_import_is_described_listed_and_found() {
    let request = import(&[ION, r#""ClientToken":"t""#, &table(&[ON_DEMAND])]).unwrap();
    let begin = |table_name: &str, millis| {
        let table_arn = table_arn("us-east-1", "000000000000", table_name);
        let arn = TableJob::Import.arn(&table_arn, JobId { millis, ..ID });
        ImportTableDescription::begin(&request, arn, table_arn, "id".to_owned(), 1.5)
    };
    let answer = ImportTableResponse { import_table_description: begin("orders", 1) };
    assert_eq!(DescribeImportResponse::parse(&answer.to_json()), Ok(answer.clone()));
    let written = String::from_utf8(answer.to_json()).unwrap();
    for member in [
        r#""ImportStatus":"IN_PROGRESS""#,
        r#""ErrorCount":0"#,
        r#""ImportedItemCount":0"#,
        r#""InputFormat":"ION","InputCompressionType":"NONE","TableCreationParameters":{"TableName":"orders""#,
        r#""S3BucketSource":{"S3Bucket":"bucket","S3KeyPrefix":"data"}"#,
        r#""ClientToken":"t""#,
    ] {
        assert!(written.contains(member), "{member} in {written}");
    }
    for absent in ["Failure", "EndTime", "ProcessedSizeBytes", "InputFormatOptions"] {
        assert!(!written.contains(absent), "{absent} in {written}");
    }

    // Not the order of the ARNs.
    let all = [begin("users", 1), begin("orders", 2), begin("orders", 3)];
    let summaries = || all.iter().map(ImportSummary::from);
    let mut request = ListImportsRequest { page_size: Some(2), ..ListImportsRequest::default() };
    let first = request.page(summaries()).unwrap();
    assert_eq!(ListImportsResponse::parse(&first.to_json()), Ok(first.clone()));
    assert_eq!(first.import_summary_list, [ImportSummary::from(&all[2]), (&all[1]).into()]);
    request.next_token = first.next_token;
    assert_eq!(ListImportsRequest::parse(&request.to_json()).as_ref(), Ok(&request));
    let last = request.page(summaries()).unwrap();
    assert_eq!(last.import_summary_list, [ImportSummary::from(&all[0])]);
    assert_eq!(last.next_token, None);

    let request = DescribeImportRequest { import_arn: all[0].import_arn.clone() };
    assert_eq!(DescribeImportRequest::parse(&request.to_json()), Ok(request));
    let refused = DescribeImportRequest::parse(&body(&[r#""ImportArn":"a""#])).unwrap_err();
    assert_eq!(text(refused), "Invalid Import ARN");
}

#[test]
fn the_table_of_an_import_may_be_taken() {
    assert_eq!(
        job_errors::imported_table_exists("orders"),
        ApiError::new(ErrorCode::ResourceInUseException, "Table already exists: orders")
    );
}
