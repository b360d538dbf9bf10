//! An explanation as text.

use stator_iam::report::{Condition, Report, Statement};

use crate::output::{grid, harmless};

/// `source` is the heading of the column that names the policies.
pub(super) fn text(report: &Report, source: &str) -> String {
    let mut text = format!("{}\n", harmless(&report.summary));
    if !report.statements.is_empty() {
        let rows = report.statements.iter().map(|row| {
            [row.layer.as_str(), &row.policy, &name(row), &row.effect, outcome(row)]
                .map(str::to_owned)
        });
        text += &format!("\n{}", grid(&["LAYER", source, "STATEMENT", "EFFECT", "OUTCOME"], rows));
    }
    let mut section = |heading: &str, lines: &[String]| {
        if !lines.is_empty() {
            text += &format!("\n{}\n", harmless(heading));
            text.extend(lines.iter().map(|line| format!("  {}\n", harmless(line))));
        }
    };
    for statement in &report.statements {
        let lines: Vec<_> = statement.failed_conditions.iter().map(condition).collect();
        section(&format!("Failed conditions in {}", citation(statement)), &lines);
    }
    section(
        "Keys that the request lacks, and that may change the decision (--context-key KEY=VALUE)",
        &report.missing_context_keys,
    );
    if report.is_redacted {
        text += "\nSome values are hidden, because you may not read the policy or tags of the resource.\n";
    }
    text
}

/// Unlike the cluster's summary, it begins with the decision and names every layer that lacks an Allow.
pub(super) fn summary(report: &Report) -> String {
    match (&report.decided_by, is_allowed(report)) {
        (Some(by), true) => format!("Allowed by {}", citation(by)),
        (Some(by), false) => format!("Denied by {}", citation(by)),
        (None, true) => "Allowed: this principal needs no policy for this action".to_owned(),
        (None, false) => {
            let layers = report.layers_without_allow.iter().map(|layer| match layer.as_str() {
                "identity" | "resource" => format!("{layer}-based policy"),
                "boundary" => "permissions boundary".to_owned(),
                _ => format!("{layer} policy"),
            });
            format!(
                "Denied: no {} allows this request",
                layers.collect::<Vec<_>>().join(" and no ")
            )
        }
    }
}

pub(super) fn is_allowed(report: &Report) -> bool {
    report.decision == "allowed"
}

fn citation(statement: &Statement) -> String {
    format!("statement {} of {}", name(statement), statement.policy)
}

fn name(Statement { number, sid, .. }: &Statement) -> String {
    sid.as_ref().map_or_else(|| number.to_string(), |sid| format!("{number} ({sid})"))
}

fn outcome(statement: &Statement) -> &str {
    match statement.outcome.as_str() {
        "delegates" => "delegates to the account's identity policies",
        "otherAction" => "the action does not match",
        "otherPrincipal" => "the principal does not match",
        "otherResource" => "the resource does not match",
        "conditionsFail" => "a condition fails",
        other => other,
    }
}

fn condition(Condition { operator, key, policy_values, request_values }: &Condition) -> String {
    let given = if request_values.is_empty() {
        "no value".to_owned()
    } else {
        format!("{request_values:?}")
    };
    format!("{key} {operator} {policy_values:?}: the request has {given}")
}
