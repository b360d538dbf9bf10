use super::{body, item, text};
use crate::error::{ApiError, ErrorCode};
use crate::key::{KeyAttribute, KeySchema, ScalarType};
use crate::operations::*;

const EXPORT: &str =
    "arn:aws:dynamodb:us-east-1:000000000000:table/orders/export/01489602797149-73d8d5bc";
const TABLE: &str = r#""TableArn":"arn:aws:dynamodb:us-east-1:000000000000:table/orders""#;
const BUCKET: &str = r#""S3Bucket":"bucket""#;
const CHANGES: &str = r#""ExportType":"INCREMENTAL_EXPORT""#;

fn export(parts: &[&str]) -> Result<ExportTableToPointInTimeRequest, ApiError> {
    let parts = [&[TABLE, BUCKET][..], parts].concat();
    let request = ExportTableToPointInTimeRequest::parse(&body(&parts))?;
    assert_eq!(ExportTableToPointInTimeRequest::parse(&request.to_json()).as_ref(), Ok(&request));
    Ok(request)
}

fn period(members: &str) -> String {
    format!(r#""IncrementalExportSpecification":{{{members}}}"#)
}

#[test]
fn type_and_period_of_an_export_belong_together() {
    let (from, none) = (period(r#""ExportFromTime":1"#), period(""));
    let full = r#""ExportType":"FULL_EXPORT""#;
    let key = r#""S3SseKmsKeyId":"k""#;
    let no_key = "KMS Key Id is not supported for this encryption type";
    for (parts, message) in [
        (
            vec![&*from],
            "Export Type expected to be Incremental Export when incremental export specification is \
             provided",
        ),
        (
            vec![full, &*from],
            "When Export Type is Full Export , Incremental Export Specification should not be provided",
        ),
        (
            vec![CHANGES],
            "Incremental Export Specification expected when export type is set as Incremental Export",
        ),
        (
            vec![CHANGES, &*none],
            "ExportFromTime must be provided in IncrementalExportSpecification",
        ),
        (vec![key], no_key),
        (vec![key, r#""S3SseAlgorithm":"AES256""#], no_key),
    ] {
        assert_eq!(text(export(&parts).unwrap_err()), format!("Invalid Request: {message}"));
    }
    assert!(export(&[CHANGES, &from]).is_ok());
    assert!(export(&[full, key, r#""S3SseAlgorithm":"KMS""#]).is_ok());
}

#[test]
fn a_table_is_exported_by_its_arn() {
    let refused = |arn: &str| {
        let request = body(&[BUCKET, &format!(r#""TableArn":"{arn}""#)]);
        text(ExportTableToPointInTimeRequest::parse(&request).unwrap_err())
    };
    let no_arn = "One or more parameter values were invalid: tableArn is not a valid ARN";
    assert_eq!(refused("orders"), no_arn);
    let index = "arn:aws:dynamodb:us-east-1:000000000000:table/orders/index/a";
    assert_eq!(refused(index), "Invalid Request: Table ARN is invalid.");
}

#[test]
fn only_times_with_data_are_exported() {
    let (created, now) = (1_791_400_000.0, 1_791_501_393.0);
    let open = |earliest| PointInTimeRecovery { period_in_days: 35, earliest, latest: None };
    let recovery = Some(open(Some(1_791_410_000.0)));
    let full = |time: f64| export(&[&format!(r#""ExportTime":{time}"#)]).unwrap();
    let changes = |from: f64, to: f64| {
        let times = format!(r#""ExportFromTime":{from},"ExportToTime":{to}"#);
        export(&[CHANGES, &period(&times)]).unwrap()
    };
    assert_eq!(export(&[]).unwrap().period(created, recovery, now), Ok(ExportPeriod::At(now)));
    assert_eq!(full(now - 9.0).period(created, recovery, now), Ok(ExportPeriod::At(now - 9.0)));
    let view = ExportViewType::NewAndOldImages;
    assert_eq!(
        changes(now - 900.0, now).period(created, recovery, now),
        Ok(ExportPeriod::Changes { from: now - 900.0, to: now, view })
    );
    let until_now = export(&[CHANGES, &period(r#""ExportFromTime":1791500000"#)]).unwrap();
    assert_eq!(
        until_now.period(created, recovery, now),
        Ok(ExportPeriod::Changes { from: 1_791_500_000.0, to: now, view })
    );
    let before_table = "Incremental export period from time cannot be less than the table creation time : \
                        2026-10-07T19:06:39Z";
    let length = "Difference between export period from time and export period to time is";
    for (request, message) in [
        (full(now + 1.0), "Export Time is invalid".to_owned()),
        (full(1_791_409_999.0), "Export Time is invalid".to_owned()),
        (changes(created - 1.0, now), before_table.to_owned()),
        (
            changes(now - 900.0, now + 1.0),
            "Incremental export period to time cannot be greater than the current time : \
             2026-10-08T23:16:34Z"
                .to_owned(),
        ),
        (changes(now - 899.0, now), format!("{length} less than 15 minutes")),
        (changes(now, now - 900.0), format!("{length} less than 15 minutes")),
        (changes(created, now), format!("{length} greater than 24 hours")),
        (
            changes(created, created + 900.0),
            "Point in Time Recovery is not available for specified export time".to_owned(),
        ),
    ] {
        let code = ErrorCode::InvalidExportTimeException;
        assert_eq!(request.period(created, recovery, now), Err(ApiError::new(code, message)));
    }
    // The period is looked at before the table's recovery.
    let too_early = changes(created - 1.0, now).period(created, None, now).unwrap_err();
    assert_eq!(too_early.message.as_deref(), Some(before_table));
    for (recovery, message) in [
        (None, "Point in time recovery is not enabled for table 'orders'"),
        (
            Some(open(None)),
            "Point in time recovery is being enabled for table 'orders'. Please retry later",
        ),
    ] {
        let code = ErrorCode::PointInTimeRecoveryUnavailableException;
        let refused = full(now).period(created, recovery, now);
        assert_eq!(refused, Err(ApiError::new(code, message)));
    }
}

#[test]
fn a_description_has_only_what_was_asked_for() {
    let begin = |request: &ExportTableToPointInTimeRequest, period| {
        let (arn, id) = (EXPORT.to_owned(), "id".to_owned());
        let export_description = ExportDescription::begin(request, period, arn, id, 2.5);
        let answer = ExportTableToPointInTimeResponse { export_description };
        assert_eq!(DescribeExportResponse::parse(&answer.to_json()), Ok(answer.clone()));
        String::from_utf8(answer.to_json()).unwrap()
    };
    assert_eq!(
        begin(&export(&[]).unwrap(), ExportPeriod::At(1.5)),
        format!(r#"{{"ExportDescription":{{"ExportArn":"{EXPORT}","ExportStatus":"IN_PROGRESS","#)
            + r#""StartTime":2.5,"#
            + TABLE
            + r#","TableId":"id","ExportTime":1.5,"#
            + BUCKET
            + r#","ExportFormat":"DYNAMODB_JSON"}}"#
    );
    let filter = r#""FilterSpecification":{"FilterExpression":"a = :a",
        "ExpressionAttributeValues":{":a":{"N":"1.0"}}}"#;
    let from = period(r#""ExportFromTime":1,"ExportViewType":"NEW_IMAGE""#);
    let request = export(&[CHANGES, &from, filter, r#""ExportFormat":"ION""#]).unwrap();
    let view = ExportViewType::NewImage;
    let changes = begin(&request, ExportPeriod::Changes { from: 1.0, to: 901.0, view });
    for member in [
        r#""ExportFormat":"ION","ExportType":"INCREMENTAL_EXPORT""#,
        r#"{"ExportFromTime":1.0,"ExportToTime":901.0,"ExportViewType":"NEW_IMAGE"}"#,
        r#"{"FilterExpression":"a = :a","ExpressionAttributeValues":{":a":{"N":"1"}}}"#,
    ] {
        assert!(changes.contains(member), "{member} in {changes}");
    }
    assert!(!changes.contains("ExportTime\""), "{changes}");
}

#[test]
fn a_filter_selects_items_and_attributes() {
    let key = |name: &str| KeyAttribute { name: name.to_owned(), scalar_type: ScalarType::S };
    let key_schema = KeySchema { partition_key: key("pk"), sort_key: Some(key("sk")) };
    let read = |members: &str| {
        let filter = format!(r#""FilterSpecification":{{{members}}}"#);
        export(&[&filter]).map(|request| request.filter_specification.unwrap())
    };
    let values = r#""ExpressionAttributeValues":{":a":{"S":"a"},":b":{"S":"b"}}"#;
    let filter = read(&format!(
        r##""KeyConditionExpression":"pk = :a AND begins_with(sk, :b)","FilterExpression":"attribute_exists(#x)",
        "ProjectionExpression":"#x","ExpressionAttributeNames":{{"#x":"x"}},{values}"##
    ));
    let filter = filter.unwrap().resolve(&key_schema).unwrap();
    let full = item(&[("pk", "a"), ("sk", "bc"), ("x", "1"), ("y", "2")]);
    assert!(filter.selects(&full));
    assert_eq!(filter.project(&full), Some(item(&[("x", "1")])));
    for other in [
        item(&[("pk", "b"), ("sk", "bc"), ("x", "1")]),
        item(&[("pk", "a"), ("sk", "c"), ("x", "1")]),
        item(&[("pk", "a"), ("sk", "bc")]),
    ] {
        assert!(!filter.selects(&other), "{other:?}");
    }
    // Without a key condition, a filter may look at keys.
    let keys = read(&format!(r#""FilterExpression":"pk = :a OR sk = :b",{values}"#)).unwrap();
    assert_eq!(keys.resolve(&key_schema).unwrap().project(&full), None);
    let both =
        format!(r#""KeyConditionExpression":"pk = :a","FilterExpression":"sk = :b",{values}"#);
    let refused = text(read(&both).unwrap().resolve(&key_schema).unwrap_err());
    let invalid = "Invalid Request: Invalid FilterSpecification: ";
    assert!(refused.starts_with(invalid) && refused.ends_with("attribute: sk"), "{refused}");
    for (members, message) in [
        ("", "The specification can not be empty"),
        (
            r#""FilterExpression":"a = ""#,
            r#"Invalid FilterExpression: Syntax error; token: "<EOF>""#,
        ),
        (
            r##""FilterExpression":"a = b","ExpressionAttributeNames":{"#a":"a"}"##,
            "Value provided in ExpressionAttributeNames unused in expressions: keys: {#a}",
        ),
        (
            r#""FilterExpression":"a = :a","ExpressionAttributeValues":{":a":{"N":"dog"}}"#,
            "The parameter cannot be converted to a numeric value: dog",
        ),
    ] {
        let refused = text(read(members).unwrap_err());
        assert!(refused.starts_with(&format!("{invalid}{message}")), "{refused}");
    }
}

#[test]
fn lists_begin_with_the_greatest_arn_and_repeat_nothing() {
    let summary = |table: &str, millis| ExportSummary {
        export_arn: TableJob::Export.arn(
            &crate::table::table_arn("us-east-1", "000000000000", table),
            JobId { millis, random: 0 },
        ),
        export_status: ExportStatus::Completed,
        export_type: None,
    };
    let mut all: Vec<ExportSummary> = (0..30).map(|millis| summary("orders", millis)).collect();
    all.push(summary("users", 0));
    let mut request = ListExportsRequest { max_results: Some(25), ..ListExportsRequest::default() };
    let mut seen = Vec::new();
    loop {
        assert_eq!(ListExportsRequest::parse(&request.to_json()).as_ref(), Ok(&request));
        let page = request.page(all.clone()).unwrap();
        assert_eq!(ListExportsResponse::parse(&page.to_json()), Ok(page.clone()));
        seen.extend(page.export_summaries);
        request.next_token = page.next_token;
        if request.next_token.is_none() {
            break;
        }
    }
    let mut expected = all.clone();
    expected.reverse();
    assert_eq!(seen, expected);
    let of_users = ListExportsRequest::parse(&body(&[r#""TableArn":"users""#])).unwrap();
    assert_eq!(of_users.page(all.clone()).unwrap().export_summaries, all[30..]);
    let first = ListExportsRequest::default().page(all).unwrap();
    assert_eq!(first.export_summaries.len(), 10);
    // The token of one list is not one of another, and neither is any other text.
    let token = first.next_token.unwrap();
    let of_imports = body(&[&format!(r#""NextToken":"{token}""#)]);
    let refused = text(ListImportsRequest::parse(&of_imports).unwrap_err());
    assert_eq!(refused, format!("Invalid Request: Provided nextToken is invalid: {token}"));
    for wrong in ["", "a", "zz", "é", &token[1..], &token.to_uppercase(), &format!("{token}00")] {
        let request = body(&[&format!(r#""NextToken":"{wrong}""#)]);
        let refused = text(ListExportsRequest::parse(&request).unwrap_err());
        assert_eq!(refused, format!("Invalid Request: Provided nextToken is invalid: {wrong}"));
    }
}

#[test]
fn an_export_is_found_by_its_arn() {
    let request = DescribeExportRequest { export_arn: EXPORT.to_owned() };
    assert_eq!(DescribeExportRequest::parse(&request.to_json()), Ok(request));
    let wrong = body(&[&format!(r#""ExportArn":"{}""#, EXPORT.replace("export", "import"))]);
    assert_eq!(text(DescribeExportRequest::parse(&wrong).unwrap_err()), "Invalid Export ARN");
}
