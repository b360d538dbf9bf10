use super::{body, text};
use crate::error::ApiError;
use crate::operations::*;

const TABLE: &str = r#""TableName":"orders""#;
const INPUT: &str = r#""InputS3Configuration":{"S3Bucket":"in","InputFormat":"ION"}"#;
const OUTPUT: &str = r#""OutputS3Configuration":{"S3Bucket":"out","OutputType":["ERROR"]}"#;

fn start(parts: &[&str]) -> Result<StartBulkPutItemsRequest, ApiError> {
    let request = StartBulkPutItemsRequest::parse(&body(&[&[TABLE, INPUT][..], parts].concat()))?;
    assert_eq!(StartBulkPutItemsRequest::parse(&request.to_json()).as_ref(), Ok(&request));
    Ok(request)
}

fn operation(millis: u64) -> BulkOperationDescription {
    let id = JobId { millis, random: 1 };
    let arn = BulkOperationArn { region: "us-east-1", account_id: "000000000000", id };
    let request = start(&[OUTPUT, r#""ClientToken":"t","MaxWriteRequestUnits":1024"#]).unwrap();
    BulkOperationDescription::begin(&request, arn.to_string(), "id".to_owned(), 1.5)
}

#[test]
fn a_bulk_put_has_files_and_reports() {
    let plain = start(&[OUTPUT]).unwrap();
    assert_eq!(plain.input_s3_configuration.input_format, InputFormat::Ion);
    assert_eq!(plain.output_s3_configuration.output_type, [BulkOutputType::Error]);
    assert_eq!(plain.performance_tier, PerformanceTier::Standard);
    assert!(start(&[r#""OutputS3Configuration":{"OutputType":[]}"#]).is_ok());
    let refused = |parts: &[&str]| text(start(parts).unwrap_err());
    assert_eq!(
        refused(&[OUTPUT, r#""MaxWriteRequestUnits":1023"#]),
        "1 validation error detected: Value '1023' at 'maxWriteRequestUnits' failed to satisfy constraint: \
         Member must have value greater than or equal to 1024"
    );
    assert_eq!(
        refused(&[r#""OutputS3Configuration":{"OutputType":["CONDITION_CHECK_FAILURE"]}"#]),
        "One or more parameter values were invalid: S3Bucket must be specified in OutputS3Configuration"
    );
    assert_eq!(
        refused(&[r#""OutputS3Configuration":{"OutputType":[],"S3SseKmsKeyId":"k"}"#]),
        "Invalid Request: KMS Key Id is not supported for this encryption type"
    );
    let csv = body(&[TABLE, &INPUT.replace("ION", "CSV"), OUTPUT]);
    assert_eq!(
        text(StartBulkPutItemsRequest::parse(&csv).unwrap_err()),
        "1 validation error detected: Value 'CSV' at 'inputS3Configuration.inputFormat' failed to satisfy \
         constraint: Member must satisfy enum value set: [ION, DYNAMODB_JSON]"
    );
}

#[test]
fn a_bulk_operation_is_described_cancelled_and_listed() {
    let begun = operation(1);
    assert!(!begun.bulk_operation_status.is_final());
    let mut answer = StartBulkPutItemsResponse { bulk_operation_description: begun };
    let written = String::from_utf8(answer.to_json()).unwrap();
    for member in [
        r#"{"BulkOperationDescription":{"BulkOperationArn":"arn:aws:dynamodb:us-east-1:000000000000:bulk-operation/00000000000001-00000001","BulkOperationStatus":"IN_PROGRESS""#,
        r#""TableDetails":[{"TableName":"orders","TableId":"id"}],"ClientToken":"t""#,
        r#""MaxWriteRequestUnits":1024,"PerformanceTier":"STANDARD""#,
    ] {
        assert!(written.contains(member), "{member} in {written}");
    }
    answer.bulk_operation_description.bulk_operation_usage = vec![BulkOperationUsage {
        table_name: "orders".to_owned(),
        bulk_put_bytes: 3,
        table: BulkOperationBytes { bulk_put_bytes: 2 },
        global_secondary_indexes: [("all".to_owned(), BulkOperationBytes { bulk_put_bytes: 1 })]
            .into(),
        ..BulkOperationUsage::default()
    }];
    assert_eq!(DescribeBulkOperationResponse::parse(&answer.to_json()), Ok(answer));

    let request =
        CancelBulkOperationRequest { bulk_operation_arn: operation(1).bulk_operation_arn };
    assert_eq!(DescribeBulkOperationRequest::parse(&request.to_json()).as_ref(), Ok(&request));
    let answer = CancelBulkOperationResponse {
        bulk_operation_arn: request.bulk_operation_arn,
        bulk_operation_status: BulkOperationStatus::Cancelling,
    };
    assert!(answer.to_json().ends_with(br#""BulkOperationStatus":"CANCELLING"}"#));

    let all: Vec<BulkOperationSummary> = (0..3).map(|at| (&operation(at)).into()).collect();
    let mut request =
        ListBulkOperationsRequest { max_results: Some(2), ..ListBulkOperationsRequest::default() };
    let first = request.page(all.clone()).unwrap();
    assert_eq!(ListBulkOperationsResponse::parse(&first.to_json()), Ok(first.clone()));
    assert_eq!(first.bulk_operations_summary_list, [all[2].clone(), all[1].clone()]);
    request.next_token = first.next_token;
    assert_eq!(ListBulkOperationsRequest::parse(&request.to_json()).as_ref(), Ok(&request));
    assert_eq!(request.page(all.clone()).unwrap().bulk_operations_summary_list, all[..1]);
}

#[test]
fn the_arn_of_a_bulk_operation_names_no_table() {
    let arn = operation(7).bulk_operation_arn;
    assert_eq!(BulkOperationArn::parse(&arn).unwrap().id, JobId { millis: 7, random: 1 });
    for wrong in [
        "",
        "arn:aws:dynamodb:us-east-1:000000000000:bulk-operation/",
        "arn:aws:dynamodb:us-east-1:000000000000:bulk-operation/7",
        "arn:aws:dynamodb::000000000000:bulk-operation/00000000000007-00000001",
        &arn.replace("bulk-operation", "table/orders/export"),
    ] {
        assert_eq!(BulkOperationArn::parse(wrong), None, "{wrong}");
    }
}
