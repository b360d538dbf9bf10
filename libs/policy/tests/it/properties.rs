//! What holds for all policies and requests.

use std::collections::BTreeMap;
use std::sync::Arc;

use rand::RngExt as _;
use serde_json::{Value, json};
use stator_policy::{ContextValues, Decision, Kind, Layer, Policies, Policy, Request, fuzzing};

use crate::generate::Generator;
use crate::naive;

/// The variable can only raise the number: with fewer cases, rare outcomes would be missing.
fn cases() -> usize {
    std::env::var("PROPTEST_CASES").map_or(0, |cases| cases.parse::<usize>().unwrap()).max(4_000)
}

pub(crate) fn allow_if(
    operator: &str,
    key: &str,
    values: &[String],
    action: &str,
) -> (Kind, Value) {
    let condition = json!({operator: {key: values}});
    let statement =
        json!({"Effect": "Allow", "Action": [action], "Resource": ["*"], "Condition": condition});
    (Kind::Identity, json!({"Version": "2012-10-17", "Statement": [statement]}))
}

#[test]
fn random_policies_decide_as_the_naive_evaluator_does() {
    let mut generator = Generator::seeded();
    let mut counts = BTreeMap::<String, usize>::new();
    for _ in 0..cases() {
        let case = generator.case();
        let verdict = case.verdict();
        assert_eq!(verdict, naive::verdict(&case), "{case:?}");
        *counts.entry(verdict).or_default() += 1;
    }
    for verdict in ["allowed", "denied", "Identity", "Resource", "Boundary", "Session"] {
        assert!(counts[verdict] > cases() / 80, "{counts:?}");
    }
}

#[test]
fn random_conditions_hold_as_the_naive_evaluator_says() {
    let mut generator = Generator::seeded();
    let mut counts = BTreeMap::<_, usize>::new();
    for _ in 0..2 * cases() {
        let (operator, key, values) = generator.condition();
        let mut case = generator.request();
        case.principal = "arn:aws:iam::111111111111:user/a".to_owned();
        (case.action, case.resource) = ("dynamodb:Scan".to_owned(), "*".to_owned());
        case.documents.push(allow_if(&operator, &key, &values, "*"));
        let verdict = case.verdict();
        assert_eq!(verdict, naive::verdict(&case), "{case:?}");
        let name = operator.rsplit(':').next().unwrap().replace("IfExists", "");
        *counts.entry((name, verdict)).or_default() += 1;
    }
    // Both outcomes of each operator but BinaryEquals.
    assert_eq!(counts.values().filter(|count| **count >= 15).count(), 2 * 26, "{counts:?}");
}

#[test]
fn arbitrary_bytes_and_deep_nesting_are_refused() {
    let Generator(mut rng) = Generator::seeded();
    for length in 0..cases() {
        let bytes: Vec<u8> = (0..length % 40).map(|_| rng.random()).collect();
        assert!(!fuzzing::documents(&bytes));
    }
    let nested = format!("{{\"Statement\":{}{}}}", "[".repeat(10_000), "]".repeat(10_000));
    assert!(!fuzzing::documents(nested.as_bytes()));
}

#[test]
fn mutated_documents_and_values_never_panic() {
    const PIECES: &str =
        r#" " ${ } , ' : * ? / - . é \ud800 \u0130 [ null Not 99999999999999999999 9999-12-31"#;
    let mut generator = Generator::seeded();
    let mut accepted = 0;
    for kind in [Kind::Identity, Kind::Resource, Kind::Trust].into_iter().cycle().take(cases()) {
        let mut text = generator.document(kind).to_string();
        text.extend(generator.request().context.iter().map(|(_, value)| format!("\0{value}")));
        let mut bytes = text.into_bytes();
        for _ in 0..generator.0.random_range(1..=3) {
            let start = generator.0.random_range(0..bytes.len());
            let end = bytes.len().min(start + generator.0.random_range(0..3));
            bytes.splice(start..end, generator.pick(PIECES).into_bytes());
        }
        accepted += usize::from(fuzzing::documents(&bytes));
    }
    assert!((cases() / 10..cases() * 9 / 10).contains(&accepted), "{accepted}");
}

/// An exponential matcher would never finish.
#[test]
fn many_wildcards_match_quickly() {
    let mut case = crate::tables::base_case();
    case.documents.push(allow_if("StringLike", "aws:UserAgent", &["*a".repeat(2_000) + "b"], "*"));
    case.context.push(("aws:UserAgent".to_owned(), "a".repeat(10_000)));
    assert_eq!(case.verdict(), "Identity");
}

#[test]
fn a_misplaced_policy_and_an_empty_list_of_session_policies_grant_nothing() {
    let text = r#"{"Statement": {"Effect": "Allow", "Action": "*", "Resource": "*"}}"#;
    let all = [Arc::new(Policy::parse(text, Kind::Managed).unwrap())];
    let (role, context) =
        ("arn:aws:iam::111111111111:role/a".parse().unwrap(), ContextValues::default());
    let request = Request::new(&role, "dynamodb:ListTables", "*", &context).unwrap();
    let misplaced = Policies { resource: all.first(), ..Policies::default() };
    assert_eq!(misplaced.decide(&request), Decision::ImplicitDeny(Layer::Identity));
    let emptied = Policies { identity: &all, session: Some(&[]), ..Policies::default() };
    assert_eq!(emptied.decide(&request), Decision::ImplicitDeny(Layer::Session));
}
