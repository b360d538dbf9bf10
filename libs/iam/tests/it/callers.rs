//! Global condition keys, and the life of session tokens.

use serde_json::json;
use stator_iam::{Caller, ErrorCode, NoKeys, is_issued_key_id, is_secret_row};
use stator_policy::KeyKind;

use crate::account::{Account, ID, TABLE, element, root};
use crate::allocations::COUNT;

fn with_role() -> Account {
    let mut account = Account::new();
    account.admin("CreateRole RoleName=a AssumeRolePolicyDocument=$TRUST MaxSessionDuration=43200");
    account
}

#[test]
fn a_serialised_caller_supplies_global_keys_without_allocating() {
    let mut account = with_role();
    let session = account.admin("$ASSUME $TAG SourceIdentity=me");
    let condition = json!({"StringEquals": {
        "aws:CurrentTime": "2027-01-15T08:00:01Z", "aws:EpochTime": "1800000001",
        "aws:TokenIssueTime": "2027-01-15T08:00:00Z", "aws:SourceIp": "10.0.0.1",
        "aws:MultiFactorAuthPresent": "false", "aws:PrincipalIsAWSService": "false",
        "aws:PrincipalAccount": ID, "aws:ResourceAccount": ID, "aws:PrincipalArn": "~role/a",
        "aws:PrincipalTag/TEAM": "red", "aws:PrincipalType": "AssumedRole",
        "aws:RequestedRegion": "eu-1", "aws:SecureTransport": "true", "aws:SourceIdentity": "me",
        "aws:UserAgent": "agent", "aws:userid": element(&session, "AssumedRoleId"),
    }});
    account
        .admin(&format!("PutRolePolicy RoleName=a PolicyName=p PolicyDocument=$IF({condition})"));
    let text = account.holder(&session).unwrap().to_json();
    assert!(!text.contains(element(&session, "SecretAccessKey").unwrap()));
    let caller = Caller::from_json(&text).unwrap();
    assert!(caller.uses(KeyKind::SourceIp) && !caller.uses(KeyKind::LeadingKeys));
    assert_ne!(account.decide(&caller, "dynamodb:Scan"), "allowed");
    account.now += 1;
    let (circumstances, before) = (account.circumstances(), COUNT.get());
    caller.authorize("dynamodb:Scan", TABLE, None, &circumstances, &NoKeys).unwrap();
    assert_eq!(COUNT.get(), before);
}

#[test]
fn only_an_explicit_deny_limits_an_administrator_of_any_name() {
    for name in ["a b", "arn:x", "arn:aws:iam::222222222222:role/a"] {
        let (account, caller) = (Account::new(), Caller::administrator(ID, name));
        assert_eq!(account.decide(&caller, "dynamodb:Scan"), "allowed");
        assert!(account.decide(&caller, "dynamodb:DeleteTable").contains("explicit deny"));
    }
}

#[test]
fn rotation_ends_no_session_and_surprises_no_lagging_cache() {
    let (mut account, mut lagging, mut sessions) = (with_role(), Account::new(), Vec::new());
    for _ in 0..72 {
        lagging.directory = account.directory.clone();
        account.now += 3_600;
        account.maintain();
        sessions.push(account.admin("$ASSUME DurationSeconds=43200"));
        assert!(lagging.holder(sessions.last().unwrap()).is_some());
        assert!(sessions.iter().rev().take(13).all(|session| account.holder(session).is_some()));
        assert!(account.directory.rows().filter(|(key, _)| is_secret_row(key)).count() <= 2);
    }
    assert!(account.holder(&sessions[0]).is_none());
}

#[test]
fn a_token_is_bounded_and_belongs_to_one_key() {
    let mut account = with_role();
    let (first, second) = (account.admin("$ASSUME"), account.admin("$ASSUME"));
    let id = element(&first, "AccessKeyId").unwrap();
    assert!(is_issued_key_id(id) && !is_issued_key_id("AKIAIOSFODNN7EXAMPLE"));
    assert!(account.directory.credential(id, element(&second, "SessionToken")).is_err());
    assert!(account.directory.credential(id, None).is_err());
    let credential = account.directory.credential(id, element(&first, "SessionToken")).unwrap();
    account.now += 3_600;
    assert_eq!(credential.expires, Some(account.circumstances().now));
    let tags: String =
        (1..=20).map(|n| format!(" Tags#{n}.Key={n} Tags#{n}.Value={n:0256}")).collect();
    let error = account.call(Some(&root()), &format!("$ASSUME{tags}")).unwrap_err();
    assert_eq!(error.code, ErrorCode::PackedPolicyTooLarge);
}

#[test]
fn a_restored_cluster_with_the_pinned_key_accepts_the_sessions_of_the_lost_one() {
    let pin = |account: &mut Account, secret: &str| {
        let changes = account.directory.pin_token_key(secret, account.circumstances().now);
        account.directory = account.directory.apply(changes);
    };
    let mut lost = with_role();
    let earlier = lost.admin("$ASSUME");
    pin(&mut lost, "one");
    assert!(lost.holder(&earlier).is_some());
    assert_eq!(lost.directory.pin_token_key("one", lost.circumstances().now), []);
    let mut sessions = vec![lost.admin("$ASSUME")];
    lost.now += 48 * 3_600;
    lost.maintain();
    sessions.push(lost.admin("$ASSUME"));

    let mut restored = Account::new();
    let backed_up = lost.directory.rows().filter(|(key, _)| !is_secret_row(key));
    let change = |(key, value): (&str, &[u8])| stator_iam::Change {
        key: key.to_owned(),
        value: Some(value.to_vec()),
    };
    restored.directory = restored.directory.apply(backed_up.map(change));
    pin(&mut restored, "another");
    assert!(sessions.iter().all(|session| restored.holder(session).is_none()));
    pin(&mut restored, "one");
    assert!(sessions.iter().all(|session| restored.holder(session).is_some()));
}
