//! Product code decides on types. A search for words in a message still compiles after the message is reworded.

use std::fs;

use super::{files, root};

const SEARCHES: [&str; 7] =
    ["contains", "starts_with", "ends_with", "strip_prefix", "strip_suffix", "split_once", "find"];
/// An expression with one of these suffixes counts as a message.
const MESSAGES: [&str; 13] = [
    "cause",
    "error",
    "failure",
    "message",
    "obstacle",
    "problem",
    "reason",
    "refusal",
    "said",
    "to_string()",
    "trouble",
    "warning",
    "why",
];
const ALLOWED: &[&str] = &[
    // Texts of other programs and libraries, which offer no type.
    r#"("healthy: dynamodb.")"#,
    r#"("control character")"#,
    r#"("missing field")"#,
    r#"("have a resource type")"#,
    r#"("Forwarding from 127.0.0.1:")"#,
    r#"("UnknownIssuer")"#,
    r#"("The specified blob does not exist")"#,
    r#"("<Code>")"#,
    "(STATUS_MARK)",
    "(KEPT_AWAY)",
    r#"("anti-affinity")"#,
    // DynamoDB's text, which has no error code of its own. The conformance suite pins it.
    r#"("already encrypted with given KMSMasterKeyId")"#,
    // The fixed texts of releases 0.1 and 0.2.
    r#"("TLS") => NodeCause::"#,
    r#"("no leader") => NodeCause::"#,
    r#"("clock") => NodeCause::"#,
    r#"("storage of this node has failed") => NodeCause::"#,
    // Writer and reader share the definition.
    "ErrorCode::from_name(",
    "(BACKUP_FAILURE_SEPARATOR)",
    "(RESTORE_FAILURE_SEPARATOR)",
];

fn is_product(path: &str) -> bool {
    let is_tool = path.starts_with("tools/xtask/") || path.starts_with("tools/packaging/");
    let is_test =
        ["tests/", "tests.rs", "_test.rs", "testing", "storage-node/sim/", "storage-node/harness/"]
            .iter()
            .any(|part| path.contains(part));
    path.contains("/src/") && !is_tool && !is_test
}

/// Whether the line searches a message for a fixed text, or anything for several words.
fn searches_message(line: &str, method: &str) -> bool {
    let call = format!(".{method}(");
    line.match_indices(call.as_str()).any(|(at, _)| {
        let (receiver, rest) = line.split_at(at);
        let (_, argument) = rest.split_at(call.len());
        let literal = argument.strip_prefix('"').and_then(|text| text.split('"').next());
        let is_phrase = literal.is_some_and(|text| text.split_whitespace().count() > 1);
        let is_fixed = argument.starts_with(['"', '\''])
            || argument.starts_with("&format!")
            || argument.starts_with(char::is_uppercase);
        is_phrase || (is_fixed && MESSAGES.iter().any(|name| receiver.ends_with(name)))
    })
}

/// Skips comments and the module of tests. A method chain counts as one line.
fn decisions(source: &str) -> Vec<String> {
    let product = source.split("mod tests {").next().unwrap_or_default();
    let lines: Vec<&str> =
        product.lines().map(str::trim).filter(|line| !line.starts_with("//")).collect();
    let code = lines.join("\n").replace("\n.", ".");
    code.lines()
        .filter(|line| SEARCHES.iter().any(|method| searches_message(line, method)))
        .filter(|line| !ALLOWED.iter().any(|allowed| line.contains(allowed)))
        .map(str::to_owned)
        .collect()
}

#[test]
fn no_decision_depends_on_the_words_of_a_message() {
    let mut found = Vec::new();
    for file in files(".rs") {
        let path = file.strip_prefix(root()).unwrap().display().to_string();
        if is_product(&path) {
            let source = fs::read_to_string(&file).unwrap();
            found.extend(decisions(&source).iter().map(|line| format!("{path}: {line}")));
        }
    }
    assert!(
        found.is_empty(),
        "use a type, or add another program's text to ALLOWED:\n{}",
        found.join("\n")
    );
}

#[test]
fn searches_in_messages_are_told_from_parsing() {
    for (source, expected) in [
        ("why.contains('`')", 1),
        ("reason.starts_with(NO_BUCKET)", 1),
        ("text.contains(\"already exists\")", 1),
        ("error\n    .to_string()\n    .contains(\"clock\")", 1),
        ("name.starts_with(\"arn:\")", 0),
        ("// reason.contains(\"clock\")", 0),
        ("mod tests {\n    reason.contains(\"clock\")", 0),
    ] {
        assert_eq!(decisions(source).len(), expected, "{source}");
    }
}
