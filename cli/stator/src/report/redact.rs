//! Takes out of a report what people or other tools may have put where it does not belong. Pure.

use serde_json::Value;
use stator_kit::sigv4::{AccessKey, Secret};

use crate::kube::Object;

const REDACTED: &str = "REDACTED";
/// A shorter key, such as `local`, is also a part of ordinary words.
const KEY_LENGTH_MIN: usize = 8;
/// How the ids of access keys begin: the operator's, Amazon's, and Amazon's temporary ones. All have 20 characters.
const KEY_ID_STARTS: [&str; 3] = ["STAT", "AKIA", "ASIA"];
/// The variables whose values a report has.
const HARMLESS_VARIABLES: [&str; 3] =
    ["STATOR_LOG_FILTER", "STATOR_WORDING", "STATOR_CACHE_METRICS"];

/// The text without the caller's key, the id of any other key, and passwords in URLs.
pub(super) fn text(text: &str, key: Option<&AccessKey>) -> String {
    let mut text = without_key_ids(&without_passwords(text));
    if let Some(AccessKey { id, secret, session_token }) = key {
        let parts =
            [Some(id.as_str()), Some(secret.expose()), session_token.as_ref().map(Secret::expose)];
        for part in parts.into_iter().flatten().filter(|part| part.len() >= KEY_LENGTH_MIN) {
            text = text.replace(part, REDACTED);
        }
    }
    text
}

/// The object without the values of variables and of other tools' annotations, which may have a copy of a whole manifest.
pub(super) fn object(mut object: Object) -> Object {
    clean(&mut object.0);
    object
}

fn clean(value: &mut Value) {
    match value {
        Value::Array(elements) => elements.iter_mut().for_each(clean),
        Value::Object(members) => {
            members.remove("managedFields");
            let annotations = members.get_mut("annotations").and_then(Value::as_object_mut);
            for (name, value) in annotations.into_iter().flatten() {
                if !name.starts_with("stator.dev/") {
                    *value = REDACTED.into();
                }
            }
            let variables = members.get_mut("env").and_then(Value::as_array_mut);
            for variable in variables.into_iter().flatten() {
                let name = variable.get("name").and_then(Value::as_str).unwrap_or_default();
                if !HARMLESS_VARIABLES.contains(&name)
                    && let Some(value) = variable.get_mut("value")
                {
                    *value = REDACTED.into();
                }
            }
            members.values_mut().for_each(clean);
        }
        _ => {}
    }
}

fn without_passwords(text: &str) -> String {
    let mut pieces = text.split("://");
    let mut clean = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        // A secret key may have slashes, which people forget to escape. So the host's end cannot be trusted.
        let url = piece.split(|c: char| c.is_whitespace() || c == '"').next().unwrap_or_default();
        let user = url.rsplit_once('@').map(|(user, _)| user);
        let user = user.filter(|user| {
            user.split('/').next().is_some_and(|first| first.contains(':') || first == *user)
        });
        clean.push_str("://");
        match user.and_then(|user| piece.strip_prefix(user)) {
            Some(rest) => clean.extend([REDACTED, rest]),
            None => clean.push_str(piece),
        }
    }
    clean
}

fn without_key_ids(text: &str) -> String {
    let is_part = |c: char| c.is_ascii_uppercase() || c.is_ascii_digit();
    let mut clean = String::with_capacity(text.len());
    for piece in text.split_inclusive(|c| !is_part(c)) {
        let (word, rest) = piece.split_at(piece.trim_end_matches(|c| !is_part(c)).len());
        let is_id = word.len() == 20 && KEY_ID_STARTS.iter().any(|start| word.starts_with(start));
        clean.extend([if is_id { REDACTED } else { word }, rest]);
    }
    clean
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn keys_and_passwords_leave_a_text() {
        let key = AccessKey::new("my-own-id", "my/own+secret");
        let check = |given, expected| assert_eq!(text(given, Some(&key)), expected);
        check("id=my-own-id secret=my/own+secret", "id=REDACTED secret=REDACTED");
        check("Credential=AKIAABCDEFGHIJKLMNOP/2026 ü", "Credential=REDACTED/2026 ü");
        check(r#""https://me:p/w@s3.example/a" b@c"#, r#""https://REDACTED@s3.example/a" b@c"#);
        check("https://token@s3.example", "https://REDACTED@s3.example");
    }

    #[test]
    fn what_only_looks_like_a_key_stays() {
        let line = "STATOR_PEERS http://localhost:1/a docker://local/stator@sha256:0a STATUS";
        assert_eq!(text(line, Some(&AccessKey::new("local", "local"))), line);
    }

    #[test]
    fn variables_and_annotations_lose_their_values_at_any_depth() {
        let template = |secret: &str| {
            let env = json!([{"name": "TOKEN", "value": secret}, {"name": "STATOR_LOG_FILTER", "value": "info"}]);
            let annotations = json!({"other/copy": secret, "stator.dev/paused": "true"});
            json!({"spec": {"template": {"metadata": {"annotations": annotations}, "spec": {"containers": [{"env": env}]}}}})
        };
        assert_eq!(object(Object(template("secret"))).0, template(REDACTED));
    }
}
