//! An explanation as text.

use stator_iam::report::{Condition, Report, Statement};

use crate::output::{grid, harmless};

/// `source` is the heading of the column that names the policies.
pub(super) fn text(report: &Report, source: &str) -> String {
    let mut text = format!("{}\n", harmless(&report.summary));
    if !report.statements.is_empty() {
        let rows = report.statements.iter().map(|row| {
            [row.layer.as_str(), &row.policy, &row.name(), &row.effect, outcome(row)]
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

fn citation(statement: &Statement) -> String {
    format!("statement {} of {}", statement.name(), statement.policy)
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
