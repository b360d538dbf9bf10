//! Runs `calls.txt`. A line is `CALLER CALL`, and optionally ` => TEXT` that the answer contains or ` !> ERROR`.
//!
//! The caller `user` holds the newest access key, and `session` the newest session.

use std::collections::{BTreeMap, BTreeSet};

use stator_iam::{Call, ErrorCode, fuzzing};

use crate::account::{Account, element, expand, form, mutations, root};

/// Caller, call, whether it succeeds, and the expected text.
fn script() -> impl Iterator<Item = (&'static str, &'static str, bool, &'static str)> {
    let lines = include_str!("calls.txt")
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with("//"));
    lines.map(|line| {
        let (caller, rest) = line.split_once(' ').unwrap();
        let (call, text) =
            rest.split_once(" => ").or_else(|| rest.split_once(" !> ")).unwrap_or((rest, ""));
        (caller, call, !line.contains(" !> "), text)
    })
}

#[test]
fn every_call_answers_as_scripted_and_needs_a_permission() {
    let mut account = Account::new();
    account.admin("CreateUser UserName=nobody");
    let key = account.admin("CreateAccessKey UserName=nobody");
    let nobody = account.holder(&key).unwrap();
    let mut keys = BTreeMap::from([("user", key)]);
    let mut unchecked: BTreeSet<_> = Call::actions().collect();
    for (who, line, succeeds, expected) in script() {
        let line = expand(line).replace("$KEY", element(&keys["user"], "AccessKeyId").unwrap());
        let action = line.split(' ').next().unwrap();
        assert!(account.call(None, &line).is_err(), "{line}");
        if action != "GetCallerIdentity"
            && account.call(Some(&nobody), &line).unwrap_err().code == ErrorCode::AccessDenied
        {
            unchecked.remove(action);
        }
        let caller = if who == "root" { Some(root().into()) } else { account.holder(&keys[who]) };
        let result = match caller {
            None => Err("invalid key".to_owned()),
            Some(caller) if action.contains(':') => Ok(account.decide(&caller, action)),
            Some(caller) => account.call(Some(&caller), &line).map_err(|error| error.to_string()),
        };
        let (Ok(text) | Err(text)) = &result;
        println!("{text}");
        assert!(
            result.is_ok() == succeeds && text.contains(&expand(expected)),
            "{who} {line}: {text}"
        );
        if text.contains("<SecretAccessKey>") {
            keys.insert(if action == "AssumeRole" { "session" } else { "user" }, text.clone());
        }
    }
    assert_eq!(unchecked, ["AssumeRoleWithWebIdentity", "GetCallerIdentity"].into());
}

#[test]
fn a_marker_survives_the_deletion_of_its_item() {
    let mut account = Account::new();
    for name in ["a", "B", "c"] {
        account.admin(&format!("CreateUser UserName={name}"));
    }
    let first = account.admin("ListUsers MaxItems=1");
    let next = format!("ListUsers MaxItems=1 Marker={}", element(&first, "Marker").unwrap());
    assert_eq!(element(&account.admin(&next), "UserName"), Some("B"));
    account.admin("DeleteUser UserName=b");
    let last = account.admin(&next);
    assert_eq!((element(&last, "UserName"), element(&last, "Marker")), (Some("c"), None));
}

#[test]
fn mutated_forms_and_session_tokens_break_no_invariant() {
    let accepted: usize = script()
        .map(|(_, line, ..)| {
            mutations(form(line).as_bytes(), 20).filter(|form| fuzzing::forms(form)).count()
        })
        .sum();
    assert!(accepted > 20, "{accepted}");
    mutations(&[0; 300], 600).for_each(|mask| fuzzing::session_tokens(&mask));
}

#[test]
fn a_role_takes_more_managed_policies_than_a_user() {
    let mut account = Account::new();
    account.admin("CreateRole RoleName=a AssumeRolePolicyDocument=$TRUST");
    account.admin("CreateUser UserName=a");
    for number in 0..=320 {
        account.admin(&format!("CreatePolicy PolicyName=p{number} PolicyDocument=$ALL"));
    }
    for (kind, quota) in [("Role", 320), ("User", 20)] {
        let attach =
            |number| format!("Attach{kind}Policy {kind}Name=a PolicyArn=~policy/p{number}");
        for number in 0..quota {
            account.admin(&attach(number));
        }
        let error = account.call(Some(&root()), &attach(quota)).unwrap_err();
        assert_eq!(error.code, ErrorCode::LimitExceeded, "{error}");
    }
}
