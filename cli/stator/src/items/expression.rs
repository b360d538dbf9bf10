//! Expressions with inline names and values: `status = 'open'` becomes `#status = :v0`.
//!
//! Only names and values are replaced. The service checks the grammar.

use anyhow::{Context as _, Result, anyhow, bail};
use serde_json::{Value, json};
use stator_model::ApiError;
use stator_model::expression::ExpressionContext;
use stator_model::{AttributeValue, Item, Number};

use super::{Request, wire};

/// The names and values of all expressions of one request.
#[derive(Default)]
pub(super) struct Placeholders {
    names: Request,
    values: Item,
}

impl Placeholders {
    /// The placeholder shows the name where it can, because the service quotes it in errors.
    pub(super) fn name(&mut self, name: &str) -> String {
        let is_word = name.len() < 64
            && name.starts_with(|c: char| c.is_ascii_alphabetic())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        let placeholder =
            if is_word { format!("#{name}") } else { format!("#{}", self.names.len()) };
        self.names.insert(placeholder.clone(), json!(name));
        placeholder
    }

    pub(super) fn value(&mut self, value: AttributeValue) -> String {
        let placeholder = format!(":v{}", self.values.len());
        self.values.insert(placeholder.clone(), value);
        placeholder
    }

    pub(super) fn condition(&mut self, text: &str) -> Result<String> {
        let (mut out, mut rest) = (String::new(), text);
        let mut is_in_between = false;
        while let Some(first) = rest.chars().next() {
            let before = out.trim_end().chars().next_back();
            let (token, behind) = match first {
                '\'' | '"' | '`' => {
                    let (inside, behind) = quoted(rest, first)?;
                    (
                        if first == '`' {
                            self.name(&inside)
                        } else {
                            self.value(AttributeValue::S(inside))
                        },
                        behind,
                    )
                }
                '0'..='9' | '-' => {
                    let (word, behind) =
                        take_while(rest, |c| c.is_alphanumeric() || "+-.".contains(c));
                    (if before == Some('[') { word.to_owned() } else { self.number(word)? }, behind)
                }
                _ if first.is_alphabetic() || first == '_' => {
                    let (word, behind) = take_while(rest, |c| c.is_alphanumeric() || c == '_');
                    let token = self.word(word, before, behind)?;
                    if token.eq_ignore_ascii_case("and")
                        && std::mem::take(&mut is_in_between)
                        && starts_with_bare_name(behind)
                    {
                        bail!("put the strings after BETWEEN in quotes");
                    }
                    is_in_between |= token.eq_ignore_ascii_case("between");
                    (token, behind)
                }
                '#' | ':' => bail!(
                    "a condition has no placeholders here: write, for example, status = 'open'"
                ),
                '!' if rest.starts_with("!=") => ("<>".to_owned(), rest.split_at(2).1),
                '=' if rest.starts_with("==") => ("=".to_owned(), rest.split_at(2).1),
                _ => (first.to_string(), rest.split_at(first.len_utf8()).1),
            };
            out += &token;
            rest = behind;
        }
        Ok(out)
    }

    pub(super) fn add_to(self, request: &mut Request) -> Result<()> {
        if !self.names.is_empty() {
            request.insert("ExpressionAttributeNames".to_owned(), Value::Object(self.names));
        }
        if !self.values.is_empty() {
            request.insert("ExpressionAttributeValues".to_owned(), wire(&self.values)?);
        }
        Ok(())
    }

    /// Parses an expression that has these placeholders, for a command that evaluates it itself.
    pub(super) fn parse<T>(
        self,
        parse: impl FnOnce(&ExpressionContext<'_>) -> Result<T, ApiError>,
    ) -> Result<T> {
        let names = serde_json::from_value(Value::Object(self.names))?;
        let parsed = parse(&ExpressionContext::new(Some(&names), Some(&self.values)));
        parsed.map_err(|error| anyhow!(error.message.unwrap_or_default()))
    }

    fn number(&mut self, word: &str) -> Result<String> {
        let number = Number::parse(word).map_err(|_| {
            anyhow!(
                "{word} is not a number: put a string in quotes, and an unusual name in backticks"
            )
        })?;
        Ok(self.value(AttributeValue::N(number)))
    }

    fn word(&mut self, word: &str, before: Option<char>, behind: &str) -> Result<String> {
        let lower = word.to_ascii_lowercase();
        let behind = behind.trim_start();
        Ok(match lower.as_str() {
            _ if before == Some('.') => self.name(word),
            // `undo` compares the two versions of an item.
            "old" | "new" if behind.starts_with('.') => self.name(word),
            "between" | "in" if starts_with_bare_name(behind) => {
                bail!("put the strings after {word} in quotes")
            }
            "and" | "or" | "not" | "between" | "in" => word.to_owned(),
            "true" | "false" => self.value(AttributeValue::Bool(lower == "true")),
            "null" => self.value(AttributeValue::Null),
            _ if behind.starts_with('(') => lower,
            // The shell often removes quotes. As a name, the word would silently match nothing, or everything with `<>`.
            _ if matches!(before, Some('=' | '<' | '>' | ',')) => bail!(
                "{word} is ambiguous: write '{word}' for a string, or `{word}` for an attribute"
            ),
            _ => self.name(word),
        })
    }
}

fn starts_with_bare_name(text: &str) -> bool {
    let (word, _) = take_while(text.trim_start_matches(['(', ' ']), char::is_alphabetic);
    !["", "true", "false", "null", "size"].contains(&word.to_ascii_lowercase().as_str())
}

fn take_while(text: &str, belongs: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|c| !belongs(c)).unwrap_or(text.len()))
}

/// The text inside the quotes, and what follows them. A quote inside is written twice.
fn quoted(text: &str, quote: char) -> Result<(String, &str)> {
    let (mut parts, mut rest) = (Vec::new(), text);
    while let Some(open) = rest.strip_prefix(quote) {
        let (part, behind) =
            open.split_once(quote).with_context(|| format!("the quote is not closed: {text}"))?;
        parts.push(part);
        rest = behind;
    }
    Ok((parts.join(&quote.to_string()), rest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::display::plain;

    #[test]
    fn names_and_values_become_placeholders() {
        let mut placeholders = Placeholders::default();
        let text = r#"size != 'it''s :a' and SIZE(größe.in[10]) IN (-1.5e1, "") OR `a b` = True"#;
        assert_eq!(
            placeholders.condition(text).unwrap(),
            "#size <> :v0 and size(#1.#in[10]) IN (:v1, :v2) OR #3 = :v3"
        );
        assert_eq!(
            plain(&placeholders.values),
            r#"{":v0":"it's :a",":v1":-15,":v2":"",":v3":true}"#
        );
        assert_eq!(placeholders.names["#3"], "a b");
    }

    #[test]
    fn a_string_without_quotes_is_refused() {
        for text in [
            "a <> open",
            "contains(a, b)",
            "a IN (b)",
            "a BETWEEN b AND c",
            "a BETWEEN 0 AND c",
            "a > 2026-05-01",
            "a = 'b",
            "a = :v0",
        ] {
            assert!(Placeholders::default().condition(text).is_err(), "{text}");
        }
    }
}
