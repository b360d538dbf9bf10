//! A second evaluator that shares no code with the first. It walks the JSON, substitutes variables, and matches by recursion.
//! It knows only what `generate` writes.

use std::net::IpAddr;

use serde_json::Value;
use stator_policy::Kind;

use crate::case::Case;

/// Wildcards become private characters before variables are substituted.
const MANY: char = '\u{e000}';
const ONE: char = '\u{e001}';

/// As [`Case::verdict`].
pub(crate) fn verdict(case: &Case) -> String {
    let has = |kind| case.documents.iter().any(|(other, _)| *other == kind);
    let chain = chain(&case.principal);
    let is_provider = case.principal.contains("oidc-provider");
    let (mut allowing, mut granted) = (Vec::new(), Vec::new());
    for (kind, document) in &case.documents {
        for statement in
            document["Statement"].as_array().unwrap().iter().filter(|s| covers(case, s))
        {
            let named = names(&statement["Principal"]);
            let exempt = names(&statement["NotPrincipal"]);
            if statement["Effect"] == "Allow" {
                allowing.push(*kind);
                granted.extend(named);
                continue;
            }
            let is_exempt = !has(Kind::Boundary) && chain.iter().all(|link| exempt.contains(link));
            let is_named = named.iter().any(|name| name == "*" || chain.contains(name));
            if is_named || (named.is_empty() && !is_exempt) {
                return "denied".to_owned();
            }
        }
    }
    if is_provider {
        return if granted.contains(&case.principal) { "allowed" } else { "Resource" }.to_owned();
    }
    granted.retain(|name| name == "*" || chain.contains(name));
    let is_local = case.resource == "*" || account(&case.resource) == account(&case.principal);
    if is_local && granted.iter().any(|name| name == "*" || Some(name) == chain.last()) {
        return "allowed".to_owned();
    }
    if is_local && granted.iter().any(|name| name.contains(":role/")) {
        allowing.push(Kind::Identity);
    }
    let mut needed = vec![Kind::Identity];
    if granted.is_empty() && (!is_local || case.action == "sts:AssumeRole") {
        needed.push(Kind::Resource);
    }
    needed.extend([Kind::Boundary, Kind::Session].into_iter().filter(|kind| has(*kind)));
    needed.retain(|kind| {
        *kind == Kind::Resource || !(allowing.contains(kind) || case.principal.ends_with(":root"))
    });
    let needed: Vec<_> = needed.iter().map(|kind| format!("{kind:?}")).collect();
    if needed.is_empty() { "allowed".to_owned() } else { needed.join("+") }
}

fn account(arn: &str) -> &str {
    arn.split(':').nth(4).unwrap()
}

/// From the account down to the caller.
fn chain(arn: &str) -> Vec<String> {
    let iam = |name: &str| format!("arn:aws:iam::{}:{name}", account(arn));
    match arn.rsplit(':').next().unwrap().split('/').collect::<Vec<_>>()[..] {
        ["user", _] => vec![iam("root"), arn.to_owned()],
        ["role", _] => vec![iam("root"), arn.to_owned(), "some session".to_owned()],
        ["assumed-role", role, _] => {
            vec![iam("root"), iam(&format!("role/{role}")), arn.to_owned()]
        }
        _ => vec![arn.to_owned()],
    }
}

fn strings(json: &Value) -> impl Iterator<Item = &str> {
    json.as_array().into_iter().flatten().map(|text| text.as_str().unwrap())
}

fn names(json: &Value) -> Vec<String> {
    let arn = |name: &str| {
        if name.len() == 12 { format!("arn:aws:iam::{name}:root") } else { name.to_owned() }
    };
    strings(&json["AWS"]).chain(strings(&json["Federated"])).map(arn).collect()
}

fn covers(case: &Case, statement: &Value) -> bool {
    let action = |pattern: &str| {
        compare(case, "StringLike", &pattern.to_lowercase(), &case.action.to_lowercase())
    };
    let resource =
        |pattern: &str| pattern == "*" || compare(case, "ArnLike", pattern, &case.resource);
    statement.as_object().unwrap().iter().all(|(name, json)| match name.as_str() {
        "Action" => strings(json).any(action),
        "NotAction" => !strings(json).any(action),
        "Resource" => strings(json).any(resource),
        "NotResource" => !strings(json).any(resource),
        "Condition" => json.as_object().unwrap().iter().all(|(operator, keys)| {
            keys.as_object().unwrap().iter().all(|(key, wanted)| holds(case, operator, key, wanted))
        }),
        _ => true,
    })
}

fn lookup<'a>(case: &'a Case, key: &str) -> Vec<&'a str> {
    if key == "aws:username" {
        return case.principal.split(":user/").skip(1).collect();
    }
    let entries = case.context.iter().filter(|(name, _)| name.eq_ignore_ascii_case(key));
    entries.map(|(_, value)| value.as_str()).collect()
}

fn holds(case: &Case, operator: &str, key: &str, wanted: &Value) -> bool {
    let given = lookup(case, key);
    if operator == "Null" {
        return (wanted[0] == "true") == given.is_empty();
    }
    if given.is_empty() && operator.ends_with("IfExists") {
        return true;
    }
    let (set, name) = operator.split_once(':').unwrap_or(("", operator));
    let plain = name.replace("IfExists", "").replace("Not", "");
    let hits = given
        .iter()
        .filter(|given| strings(wanted).any(|wanted| compare(case, &plain, wanted, given)))
        .count();
    match (set, name.contains("Not")) {
        ("ForAllValues", false) => hits == given.len(),
        ("ForAnyValue", true) => hits < given.len(),
        (_, false) => hits > 0,
        (_, true) => hits == 0,
    }
}

fn compare(case: &Case, operator: &str, wanted: &str, given: &str) -> bool {
    let wildcards = operator == "StringLike" || operator.starts_with("Arn");
    let Some(wanted) = substitute(case, wanted, wildcards) else { return false };
    match operator {
        "StringEquals" | "Bool" => wanted == given,
        "StringEqualsIgnoreCase" => wanted.to_uppercase() == given.to_uppercase(),
        "StringLike" => glob(&wanted, given),
        "ArnLike" | "ArnEquals" => {
            wanted.splitn(6, ':').zip(given.splitn(6, ':')).filter(|(a, b)| glob(a, b)).count() == 6
        }
        "IpAddress" => match wanted.split_once('/') {
            Some((block, length)) => {
                bits(given).starts_with(&bits(block)[..=length.parse::<usize>().unwrap()])
            }
            None => wanted == given,
        },
        _ => {
            let difference = number(given) - number(&wanted);
            (difference < 0.0 && operator.contains("Less"))
                || (difference > 0.0 && operator.contains("Greater"))
                || (difference == 0.0 && operator.contains("Equals"))
        }
    }
}

fn substitute(case: &Case, text: &str, wildcards: bool) -> Option<String> {
    let (plain, variable) = text.split_once("${").unwrap_or((text, ""));
    let mark = |c| match c {
        '*' if wildcards => MANY,
        '?' if wildcards => ONE,
        c => c,
    };
    let plain: String = plain.chars().map(mark).collect();
    let Some((variable, rest)) = variable.split_once('}') else { return Some(plain) };
    let mut candidates = lookup(case, variable.split(',').next().unwrap());
    candidates.extend(if variable == "*" { Some("*") } else { variable.split('\'').nth(1) });
    Some(plain + candidates.first()? + &substitute(case, rest, wildcards)?)
}

fn glob(pattern: &str, text: &str) -> bool {
    let (mut p, mut t) = (pattern.chars(), text.chars());
    match (p.next(), t.next()) {
        (Some(MANY), next) => {
            glob(p.as_str(), text) || (next.is_some() && glob(pattern, t.as_str()))
        }
        (Some(a), Some(b)) => (a == ONE || a == b) && glob(p.as_str(), t.as_str()),
        (a, b) => a == b,
    }
}

/// The IP version, then the binary digits.
fn bits(address: &str) -> String {
    match address.parse().unwrap() {
        IpAddr::V4(address) => format!("4{:032b}", address.to_bits()),
        IpAddr::V6(address) => format!("6{:0128b}", address.to_bits()),
    }
}

fn number(text: &str) -> f64 {
    match text {
        "1970-01-02" | "1970-01-02T01:00:00+01:00" => 86_400.0,
        "1970-01-02T01:00:00Z" => 90_000.0,
        _ => text.parse().unwrap(),
    }
}
