//! Operations on one setting: tags, TimeToLive, backups, insights and policies.

use super::{body, text};
use crate::operations::*;
use crate::table::Tag;
use crate::wording::Wording;
use crate::wording::tests::speak;

const ARN: &str = r#""ResourceArn":"arn:aws:dynamodb:us-east-1:000000000000:table/orders""#;
const NAME: &str = r#""TableName":"orders""#;

fn tag(key: &str, value: &str) -> Tag {
    Tag { key: key.to_owned(), value: value.to_owned() }
}

#[test]
fn tags_are_set_by_arn() {
    speak(Wording::Classic);
    let refused = |parts: &[&str]| text(TagResourceRequest::parse(&body(parts)).unwrap_err());
    let one = r#""Tags":[{"Key":"a","Value":"b"}]"#;
    assert_eq!(refused(&[one]), "Invalid TableArn");
    for arn in ["orders", "arn:aws:dynamodb:us-east-1:1:index/orders", ""] {
        assert_eq!(
            refused(&[&format!(r#""ResourceArn":"{arn}""#), one]),
            format!("Invalid TableArn: Invalid ResourceArn provided as input {arn}")
        );
    }
    assert_eq!(
        refused(&[ARN]),
        "1 validation error detected: Value null at 'tags' failed to satisfy constraint: Member \
         must not be null"
    );
    assert_eq!(refused(&[ARN, r#""Tags":[]"#]), "Atleast one Tag needs to be provided as Input.");
    assert_eq!(
        refused(&[ARN, r#""Tags":[{"Key":"","Value":"b"}]"#]),
        "The Tag Key provided is invalid, Key: "
    );
    assert_eq!(
        refused(&[ARN, r#""Tags":[{"Value":"b"}]"#]),
        "The Tag Key provided is invalid, Key: null"
    );
    assert_eq!(
        refused(&[ARN, r#""Tags":[{"Key":"c"}]"#]),
        "The Tag Value provided is invalid, Value: null"
    );
    assert_eq!(
        refused(&[ARN, r#""Tags":[{"Key":"AWS:a","Value":"b"}]"#]),
        "Tag Key cannot be prefixed with aws:, Key: AWS:a"
    );
    let twice = r#""Tags":[{"Key":"a","Value":"b"},{"Key":"a","Value":"c"}]"#;
    assert_eq!(
        refused(&[ARN, twice]),
        "Duplicate Tag Keys provided as input: Duplicate Tag Key found a"
    );
    let request = TagResourceRequest::parse(&body(&[ARN, one])).unwrap();
    assert_eq!(request.tags, [tag("a", "b")]);
}

#[test]
fn tags_replace_and_are_at_most_fifty() {
    let many: Vec<Tag> = (0..50).map(|at| tag(&format!("k{at}"), "v")).collect();
    let merged = merge_tags(&many, &[tag("k7", "new")]).unwrap();
    assert_eq!(merged.len(), 50);
    assert_eq!(merged[7].value, "new");
    assert_eq!(
        text(merge_tags(&many, &[tag("other", "v")]).unwrap_err()),
        "Number of Tags exceed the current limit for the provided ResourceArn"
    );
}

#[test]
fn untagging_names_keys() {
    speak(Wording::Classic);
    let refused = |parts: &[&str]| text(UntagResourceRequest::parse(&body(parts)).unwrap_err());
    assert_eq!(refused(&[r#""TagKeys":["a"]"#]), "Invalid TableArn");
    assert_eq!(
        refused(&[ARN, r#""TagKeys":[]"#]),
        "Atleast one Tag Key needs to be provided as Input."
    );
    let request = UntagResourceRequest::parse(&body(&[ARN, r#""TagKeys":["a","b"]"#])).unwrap();
    assert_eq!(request.tag_keys, ["a", "b"]);
    assert_eq!(text(ListTagsOfResourceRequest::parse(b"{}").unwrap_err()), "Invalid TableArn");
    let answer = ListTagsOfResourceResponse { tags: vec![tag("a", "b")] };
    assert_eq!(answer.to_json(), br#"{"Tags":[{"Key":"a","Value":"b"}]}"#);
}

#[test]
fn expiry_is_switched_on_and_off() {
    let parse = |part: &str| UpdateTimeToLiveRequest::parse(&body(&[NAME, part]));
    assert_eq!(
        text(parse(r#""TimeToLiveSpecification":{"AttributeName":""}"#).unwrap_err()),
        "2 validation errors detected: Value null at 'timeToLiveSpecification.enabled' failed to \
         satisfy constraint: Member must not be null; Value '' at \
         'timeToLiveSpecification.attributeName' failed to satisfy constraint: Member must have \
         length greater than or equal to 1"
    );
    assert!(parse(r#""x":1"#).is_err());
    let set = |enabled: bool, name: &str| {
        parse(&format!(
            r#""TimeToLiveSpecification":{{"Enabled":{enabled},"AttributeName":"{name}"}}"#
        ))
        .unwrap()
    };
    let check = |enabled: bool, current: Option<&str>, expected: Option<&str>| {
        let outcome = set(enabled, "ttl").check(current);
        assert_eq!(outcome.err().map(text).as_deref(), expected);
    };
    check(true, None, None);
    check(true, Some("ttl"), Some("TimeToLive is already enabled"));
    let other = "TimeToLive is active on a different AttributeName: current AttributeName is other";
    check(true, Some("other"), Some(other));
    check(false, Some("other"), Some(other));
    check(false, None, Some("TimeToLive is already disabled"));
    check(false, Some("ttl"), None);
    assert_eq!(
        DescribeTimeToLiveResponse::of(Some("ttl")).to_json(),
        br#"{"TimeToLiveDescription":{"TimeToLiveStatus":"ENABLED","AttributeName":"ttl"}}"#
    );
    assert_eq!(
        DescribeTimeToLiveResponse::of(None).to_json(),
        br#"{"TimeToLiveDescription":{"TimeToLiveStatus":"DISABLED"}}"#
    );
}

#[test]
fn backups_are_described() {
    let parse = |part: &str| UpdateContinuousBackupsRequest::parse(&body(&[NAME, part]));
    assert!(
        text(parse("\"x\":1").unwrap_err())
            .contains("Value null at 'pointInTimeRecoverySpecification'")
    );
    assert!(
        text(
            parse(r#""PointInTimeRecoverySpecification":{"RecoveryPeriodInDays":36}"#).unwrap_err()
        )
        .starts_with("2 validation errors detected: Value null at")
    );
    let request =
        parse(r#""PointInTimeRecoverySpecification":{"PointInTimeRecoveryEnabled":true}"#).unwrap();
    assert!(request.enabled);
    assert_eq!(
        ContinuousBackupsResponse::default().to_json(),
        br#"{"ContinuousBackupsDescription":{"ContinuousBackupsStatus":"ENABLED","PointInTimeRecoveryDescription":{"PointInTimeRecoveryStatus":"DISABLED"}}}"#
    );
    for (time, times) in [
        (None, ""),
        (Some(1.5), r#","EarliestRestorableDateTime":1.5,"LatestRestorableDateTime":1.5"#),
    ] {
        let recovery = PointInTimeRecovery { period_in_days: 7, earliest: time, latest: time };
        let answer = ContinuousBackupsResponse { recovery: Some(recovery) }.to_json();
        let expected = format!(
            r#"{{"PointInTimeRecoveryStatus":"ENABLED","RecoveryPeriodInDays":7{times}}}}}}}"#
        );
        assert!(String::from_utf8(answer).unwrap().ends_with(&expected), "{expected}");
    }
}

#[test]
fn insights_are_asked_for_by_action() {
    let parse = |part: &str| UpdateContributorInsightsRequest::parse(&body(&[NAME, part]));
    assert!(text(parse(r#""x":1"#).unwrap_err()).contains("'contributorInsightsAction'"));
    assert!(
        text(parse(r#""ContributorInsightsAction":"ON""#).unwrap_err())
            .contains("[ENABLE, DISABLE]")
    );
    assert!(parse(r#""ContributorInsightsAction":"ENABLE""#).unwrap().enable);
    let list = ListContributorInsightsRequest::parse(&body(&[r#""MaxResults":101"#]));
    assert!(text(list.unwrap_err()).contains("less than or equal to 100"));
}

#[test]
fn policies_are_json_of_bounded_size() {
    let parse = |policy: &str| {
        let policy = serde_json::to_string(policy).unwrap();
        PutResourcePolicyRequest::parse(&body(&[ARN, &format!(r#""Policy":{policy}"#)]))
    };
    let statement =
        r#"{"Effect":"Allow","Principal":{"AWS":"123456789012"},"Action":"*","Resource":"*"}"#;
    assert!(parse(&format!(r#"{{"Version":"2012-10-17","Statement":[{statement}]}}"#)).is_ok());
    assert!(parse(&format!(r#"{{"Statement":{statement}}}"#)).is_ok());
    let marked = "The policy begins with a byte-order mark; save it as UTF-8 without one";
    for (policy, why) in [
        ("\u{feff}{}", marked),
        ("ï»¿{}", marked),
        ("ÿþ{\0}\0", marked),
        ("{}", "Syntax error at position (1,3)"),
        ("", "This policy contains invalid Json"),
        ("[]", "This policy contains invalid Json"),
        ("{", "This policy contains invalid Json"),
        ("null", "This text appears not to be a policy"),
        (r#"{"Statement":[]}"#, "Could not parse the policy: Statement is empty!"),
        (r#"{"Statement":[{}]}"#, "Missing required field Effect"),
        (
            r#"{"Statement":[{"Effect":"Allow","NotPrincipal":"*","NotAction":"*"}]}"#,
            "Missing required field Resource",
        ),
    ] {
        assert_eq!(
            text(parse(policy).unwrap_err()),
            format!("One or more parameter values were invalid: Invalid policy document: {why}")
        );
    }
    assert_eq!(
        text(parse(&format!("{{}}{}", " ".repeat(20 * 1024))).unwrap_err()),
        "One or more parameter values were invalid: Maximum policy size of 20480 bytes exceeded"
    );
    assert!(ResourcePolicyRequest::parse(&body(&[ARN])).is_ok());
    assert!(
        text(ResourcePolicyRequest::parse(b"{}").unwrap_err())
            .contains("Value null at 'resourceArn'")
    );
}

#[test]
fn policies_are_for_callers_that_can_exist() {
    let parse = |principal: &str| {
        let statement =
            format!(r#"{{"Effect":"Allow","Principal":{principal},"Action":"*","Resource":"*"}}"#);
        policy_error(ARN, &statement)
    };
    for principal in [
        r#"{"AWS":["123456789012","arn:aws:iam::123456789012:root","AIDAJQABLZS4A3QDU576Q"]}"#,
        r#"{"Service":"redshift.amazonaws.com"}"#,
        r#"{"Service":["glue.amazonaws.com","replication.dynamodb.amazonaws.com"]}"#,
    ] {
        assert_eq!(parse(principal), None, "{principal}");
    }
    for everybody in [r#""*""#, r#"{"AWS":"*"}"#, r#"{"AWS":["123456789012","*"]}"#] {
        assert!(parse(everybody).unwrap().contains("grants public access"));
        // A policy for everybody is legal if it denies, or if a condition limits it.
        for statement in [
            format!(r#"{{"Effect":"Deny","Principal":{everybody},"Action":"*","Resource":"*"}}"#),
            format!(
                r#"{{"Effect":"Allow","Principal":{everybody},"Action":"*","Resource":"*","Condition":{{"StringEquals":{{"aws:PrincipalAccount":"123456789012"}}}}}}"#
            ),
        ] {
            assert_eq!(policy_error(ARN, &statement), None, "{statement}");
        }
    }
    for principal in [r#""nobody""#, r#"{"AWS":"nobody"}"#, r#"{"AWS":["*","nobody"]}"#] {
        assert_eq!(parse(principal).as_deref(), Some("Invalid principal in policy document."));
    }
    assert_eq!(
        parse(r#"{"Service":"nobody.amazonaws.com"}"#).as_deref(),
        Some("Invalid policy document: Policy contains invalid service principal")
    );
}

#[test]
fn policies_name_actions_of_their_resource() {
    let stream = ARN.replace("orders", "orders/stream/2024-02-12T18:57:26.492");
    let refused = |arn: &str, actions: &str| {
        let statement =
            format!(r#"{{"Effect":"Deny","Principal":"*","Action":{actions},"Resource":"*"}}"#);
        let names = policy_error(arn, &statement)?;
        let start = "Invalid policy document: The following action names are invalid: ";
        Some(names.strip_prefix(start).expect(&names).to_owned())
    };
    for legal in [
        r#""*""#,
        r#""dynamodb:*""#,
        r#"["dynamodb:Get*","dynamodb:getitem","dynamodb:PartiQLSelect","dynamodb:DescribeExport"]"#,
    ] {
        assert_eq!(refused(ARN, legal), None, "{legal}");
    }
    for (actions, names) in [
        (r#""dynamodb:ListTables""#, r#""dynamodb:ListTables""#),
        (
            r#"["dynamodb:Nonsense","dynamodb:GetItem","s3:GetObject","dynamodb:Nonsense"]"#,
            r#""dynamodb:Nonsense", "s3:GetObject""#,
        ),
        (r#"["dynamodb:GetRecords"]"#, r#""dynamodb:GetRecords""#),
    ] {
        assert_eq!(refused(ARN, actions).as_deref(), Some(names));
    }
    let both = r#"["dynamodb:GetRecords","dynamodb:DescribeStream","dynamodb:GetItem"]"#;
    assert_eq!(refused(&stream, both).as_deref(), Some(r#""dynamodb:GetItem""#));
}

#[test]
fn statements_allow_or_deny_and_have_plain_names() {
    let refused = |effect: &str, sid: &str| {
        let statement = format!(
            r#"{{"Sid":"{sid}","Effect":"{effect}","Principal":{{"AWS":"123456789012"}},"Action":"*","Resource":"*"}}"#
        );
        policy_error(ARN, &statement)
    };
    assert_eq!(refused("Allow", "Mine1"), None);
    assert_eq!(
        refused("Maybe", "Mine1").as_deref(),
        Some("Invalid policy document: Effect must be Allow or Deny")
    );
    assert_eq!(
        refused("Allow", "not-alphanumeric").as_deref(),
        Some("Invalid policy document: Statement IDs (SID) must be alpha-numeric")
    );
}

/// The error for a policy that has only this statement.
fn policy_error(arn: &str, statement: &str) -> Option<String> {
    let policy = serde_json::to_string(&format!(r#"{{"Statement":[{statement}]}}"#)).unwrap();
    let request = PutResourcePolicyRequest::parse(&body(&[arn, &format!(r#""Policy":{policy}"#)]));
    let message = text(request.err()?);
    let start = "One or more parameter values were invalid: ";
    Some(message.strip_prefix(start).expect(&message).to_owned())
}

#[test]
fn limits_and_endpoints_are_told() {
    assert_eq!(
        DescribeLimitsResponse::of(crate::limits::Quotas::DEFAULT).to_json(),
        br#"{"AccountMaxReadCapacityUnits":80000,"AccountMaxWriteCapacityUnits":80000,"TableMaxReadCapacityUnits":40000,"TableMaxWriteCapacityUnits":40000}"#
    );
    let endpoint = DescribeEndpointsResponse { address: "localhost:8000".to_owned() };
    assert_eq!(
        endpoint.to_json(),
        br#"{"Endpoints":[{"Address":"localhost:8000","CachePeriodInMinutes":1440}]}"#
    );
    assert!(parse_no_members(b"{}").is_ok());
    assert!(parse_no_members(b"[]").is_err());
}
