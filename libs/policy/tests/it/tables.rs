//! Runs the tables of decisions. Their lines are:
//!
//! - `if OPERATOR VALUES | REQUESTS | REQUESTS`: the condition holds for the first requests, and fails for the others.
//!   Commas separate the values of one key, and `-` is a request without the key.
//! - `KIND EFFECT ACTIONS RESOURCES [JSON members]`: a statement, which lasts until the next blank line.
//!   `!` negates a list, and `-` leaves it out. Each identity and session statement is a policy of its own.
//! - `version VERSION`: of the statements that follow.
//! - `> VERDICT [as=PRINCIPAL] [do=ACTION] [on=RESOURCE] [KEY=VALUES]...`: a request, by default [`base_case`].

use serde_json::{Value, json};
use stator_policy::Kind;

use crate::case::Case;
use crate::properties::allow_if;

const ABBREVIATIONS: [(&str, &str); 6] = [
    ("S3:", "arn:aws:s3:::"),
    ("IAM:", "arn:aws:iam::111111111111:"),
    ("OTHER:", "arn:aws:iam::222222222222:"),
    ("SESSION:", "arn:aws:sts::111111111111:assumed-role/"),
    ("TABLE:", "arn:aws:dynamodb:eu-1:111111111111:table/"),
    ("D:", "dynamodb:"),
];

#[test]
fn decisions_follow_the_documentation() {
    let count = run(include_str!("documented.txt"));
    println!("{count} decisions");
    assert!(count >= 200);
}

#[test]
fn decisions_that_the_documentation_leaves_open_stay_as_chosen() {
    assert!(run(include_str!("chosen.txt")) > 0);
}

pub(crate) fn base_case() -> Case {
    Case {
        principal: expand("IAM:user/ann"),
        action: expand("D:GetItem"),
        resource: expand("TABLE:orders"),
        ..Case::default()
    }
}

fn expand(text: &str) -> String {
    ABBREVIATIONS.iter().fold(text.to_owned(), |text, (short, long)| text.replace(short, long))
}

fn run(table: &str) -> usize {
    let (mut base, mut version, mut count) = (base_case(), "2012-10-17", 0);
    let table = expand(table);
    for (number, line) in (1..).zip(table.lines()) {
        let cases = match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["#", ..] => continue,
            [] => {
                (base, version) = (base_case(), "2012-10-17");
                continue;
            }
            ["version", other] => {
                version = other;
                continue;
            }
            ["if", operator, values, "|", ref requests @ ..] => {
                conditions(operator, values, requests)
            }
            [">", verdict, ref settings @ ..] => vec![(request(&base, settings), verdict)],
            ref words => {
                add_statement(&mut base, version, words);
                continue;
            }
        };
        for (case, verdict) in cases {
            assert_eq!(case.verdict(), verdict, "line {number}: {line}: {:?}", case.context);
            count += 1;
        }
    }
    count
}

fn conditions(operator: &str, values: &str, requests: &[&str]) -> Vec<(Case, &'static str)> {
    let values: Vec<_> = values.split(',').map(str::to_owned).collect();
    let documents = vec![allow_if(operator, "example:key", &values, "example:*")];
    let base = Case { documents, action: "example:Do".to_owned(), ..base_case() };
    let (mut cases, mut verdict) = (Vec::new(), "allowed");
    for given in requests {
        match *given {
            "|" => verdict = "Identity",
            "-" => cases.push((base.clone(), verdict)),
            _ => cases.push((request(&base, &[&format!("example:key={given}")]), verdict)),
        }
    }
    cases
}

fn request(base: &Case, settings: &[&str]) -> Case {
    let mut case = base.clone();
    for setting in settings {
        match setting.split_once('=').unwrap() {
            ("as", principal) => case.principal = principal.to_owned(),
            ("do", action) => case.action = action.to_owned(),
            ("on", resource) => case.resource = resource.to_owned(),
            (key, values) => case
                .context
                .extend(values.split(',').map(|value| (key.to_owned(), value.to_owned()))),
        }
    }
    case
}

fn add_statement(case: &mut Case, version: &str, words: &[&str]) {
    let kinds = [Kind::Identity, Kind::Boundary, Kind::Session, Kind::Resource, Kind::Trust];
    let kind = kinds.into_iter().find(|kind| format!("{kind:?}") == words[0]).unwrap();
    let mut statement: Value = format!("{{{}}}", words[4..].join(" ")).parse().unwrap();
    statement["Effect"] = json!(words[1]);
    for (name, list) in [("Action", words[2]), ("Resource", words[3])] {
        match list.strip_prefix('!') {
            Some(list) => statement[format!("Not{name}")] = list.split(',').collect(),
            None if list == "-" => {}
            None => statement[name] = list.split(',').collect(),
        }
    }
    let is_single = !matches!(kind, Kind::Identity | Kind::Session);
    match case.documents.iter_mut().find(|(other, _)| is_single && *other == kind) {
        Some((_, document)) => document["Statement"].as_array_mut().unwrap().push(statement),
        None => case.documents.push((kind, json!({"Version": version, "Statement": [statement]}))),
    }
}
