//! Stored rows. Every later release must read `rows-v1.txt`: never change it.
//!
//! Its lines are rows without their version byte, and two answers with credentials.

use stator_iam::{Change, ErrorCode, is_secret_row};

use crate::account::{Account, element, root};

const FROZEN: &str = include_str!("rows-v1.txt");

fn load(text: &str) -> (Account, [&'static str; 2]) {
    let mut account = Account::new();
    let rows = text
        .lines()
        .filter(|line| !line.starts_with('<'))
        .map(|line| line.split_once(' ').unwrap());
    account.directory = account.directory.apply(rows.map(|(key, json)| Change {
        key: key.to_owned(),
        value: Some(format!("\u{1}{json}").into()),
    }));
    let answers: Vec<_> = FROZEN.lines().filter(|line| line.starts_with('<')).collect();
    (account, answers.try_into().unwrap())
}

#[test]
fn frozen_rows_and_tokens_keep_their_meaning() {
    let (mut account, keys) = load(FROZEN);
    assert_eq!(account.directory.unreadable_rows().count(), 0);
    for key in keys {
        assert_eq!(account.decide(&account.holder(key).unwrap(), "dynamodb:Scan"), "allowed");
    }
    // Rewriting a row loses no field.
    let before = account.directory.clone();
    for target in [
        "User UserName=a",
        "Role RoleName=a",
        "Policy PolicyArn=~policy/a",
        "OpenIDConnectProvider $PROVIDER",
    ] {
        account.admin(&format!("Untag{target} TagKeys#1=absent"));
    }
    assert!(before.rows().eq(account.directory.rows()));
}

#[test]
fn an_unreadable_policy_or_group_denies_everything() {
    for (good, bad) in [("Deny", "Maybe"), ("group/a {", "group/a ["), ("policy/a {", "policy/a [")]
    {
        let (account, [key, _]) = load(&FROZEN.replace(good, bad));
        assert!(
            account
                .decide(&account.holder(key).unwrap(), "dynamodb:Scan")
                .contains("explicit deny"),
            "{bad}"
        );
    }
}

#[test]
fn a_restore_without_secrets_ends_keys_and_sessions() {
    let plain = FROZEN
        .lines()
        .filter(|line| !is_secret_row(line) && !line.starts_with('<'))
        .collect::<Vec<_>>()
        .join("\n");
    let (mut account, [key, session]) = load(&plain);
    assert!(!plain.contains(element(key, "SecretAccessKey").unwrap()));
    assert!(account.admin("ListAccessKeys UserName=a").contains(">Inactive<"));
    let id = element(key, "AccessKeyId").unwrap();
    let activation = format!("UpdateAccessKey UserName=a Status=Active AccessKeyId={id}");
    assert_eq!(account.call(Some(&root()), &activation).unwrap_err().code, ErrorCode::InvalidInput);
    assert_eq!(account.call(Some(&root()), "$ASSUME").unwrap_err().status(), 503);
    account.maintain();
    let new = account.admin("$ASSUME");
    assert_eq!([key, session, &new].map(|key| account.holder(key).is_some()), [false, false, true]);
}

#[test]
fn a_full_directory_still_revokes() {
    let (mut account, [key, _]) = load(FROZEN);
    let value = Some(vec![0; stator_iam::Directory::BYTES_MAX]);
    account.directory = account.directory.apply([Change { key: "filler".to_owned(), value }]);
    assert_eq!(
        account.call(Some(&root()), "CreateUser UserName=b").unwrap_err().code,
        ErrorCode::LimitExceeded
    );
    let id = element(key, "AccessKeyId").unwrap();
    account.admin(&format!("UpdateAccessKey UserName=a Status=Inactive AccessKeyId={id}"));
    assert!(account.holder(key).is_none());
}
