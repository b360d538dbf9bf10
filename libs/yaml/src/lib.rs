//! Reads and writes YAML with one set of options, so that a file means the same to every program.
//!
//! Scalars follow YAML 1.2: `N`, `no` and `007` are strings. Written files also suit YAML 1.1, which kubectl and Helm read.

use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_saphyr::Options;

/// Longer than any line that we write, so that no string is folded.
const LINE_CHARS_MAX: usize = 1 << 20;

/// Why a text cannot be read, or a value cannot be written. The message is one line, and names the line of the text.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);

/// Parses a text with one document.
///
/// # Errors
/// The text is not YAML, or the document is not a `T`.
pub fn from_str<T: DeserializeOwned>(text: &str) -> Result<T, Error> {
    serde_saphyr::from_str_with_options(text, options()).map_err(|error| Error(error.to_string()))
}

/// Parses the documents of a text, and skips the empty ones. The list ends with the first error.
#[must_use]
pub fn documents(text: &str) -> Vec<Result<Value, Error>> {
    let mut bytes = text.as_bytes();
    let mut documents = Vec::new();
    for document in serde_saphyr::read_with_options(&mut bytes, options()) {
        let has_failed = document.is_err();
        documents.push(document.map_err(|error| Error(error.to_string())));
        if has_failed {
            break;
        }
    }
    documents
}

/// Returns `value` as one document.
///
/// # Errors
/// The value is nested too deeply.
pub fn to_string(value: &Value) -> Result<String, Error> {
    let options = serde_saphyr::ser_options! { folded_wrap_chars: LINE_CHARS_MAX };
    serde_saphyr::to_string_with_options(value, options).map_err(|error| Error(error.to_string()))
}

fn options() -> Options {
    serde_saphyr::options! {
        strict_booleans: true,
        leading_zero_numbers_as_strings: true,
        underscored_numbers_as_strings: true,
        with_snippet: false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn words_that_yaml_1_1_converts_are_read_as_strings_and_written_in_quotes() {
        let value = json!({"a": ["N", "no", "007", "1_000", true, 7]});
        assert_eq!(from_str::<Value>("a: [N, no, 007, 1_000, true, 7]").unwrap(), value);
        let text = to_string(&value).unwrap();
        assert!(text.contains("- \"N\"\n") && text.contains("- \"no\"\n"), "{text}");
        assert_eq!(from_str::<Value>(&text).unwrap(), value);
    }

    #[test]
    fn documents_end_at_the_first_mistake_whose_line_is_named() {
        let documents = documents("---\n# none\n---\na: 1\n---\nb: 1\nb: 2\n---\nc: 3\n");
        let [Ok(first), Err(error)] = documents.as_slice() else { panic!("{documents:?}") };
        assert_eq!(*first, json!({"a": 1}));
        assert!(error.to_string().contains("line 7"), "{error}");
    }
}
