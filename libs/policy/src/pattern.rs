//! Text with wildcards and policy variables. A variable's value is compared in place, so it never acts as a wildcard.

use crate::{Invalid, Key, Request, invalid};

#[derive(Clone, Debug, Default)]
pub(crate) struct Pattern(Vec<Token>);

/// Which characters are special.
#[derive(Clone, Copy)]
pub(crate) struct Syntax {
    pub(crate) wildcards: bool,
    pub(crate) variables: bool,
}

#[derive(Clone, Debug)]
enum Token {
    Literal(String),
    Variable { key: Box<Key>, default: Option<Box<str>> },
    AnyCharacter,
    AnyText,
}

impl Pattern {
    pub(crate) fn any() -> Self {
        Self(vec![Token::AnyText])
    }

    pub(crate) fn parse(text: &str, syntax: Syntax) -> Result<Self, Invalid> {
        let mut pattern = Self::default();
        let mut characters = text.chars();
        while let Some(character) = characters.next() {
            match (character, characters.as_str().strip_prefix('{')) {
                ('*', _) if syntax.wildcards => pattern.0.push(Token::AnyText),
                ('?', _) if syntax.wildcards => pattern.0.push(Token::AnyCharacter),
                ('$', Some(rest)) if syntax.variables => {
                    let (name, default, rest) = split_variable(rest).ok_or_else(|| {
                        invalid!("{text:?}: write a variable as ${{key}} or ${{key, 'default'}}")
                    })?;
                    pattern.0.push(variable(name, default)?);
                    characters = rest.chars();
                }
                _ => pattern.push(character),
            }
        }
        Ok(pattern)
    }

    fn push(&mut self, character: char) {
        match self.0.last_mut() {
            Some(Token::Literal(text)) => text.push(character),
            _ => self.0.push(Token::Literal(character.into())),
        }
    }

    /// Splits into at most `count` patterns, at colons outside variables.
    pub(crate) fn split_at_colons(&self, count: usize) -> Vec<Self> {
        let (mut done, mut current) = (Vec::new(), Self::default());
        for token in &self.0 {
            let Token::Literal(text) = token else {
                current.0.push(token.clone());
                continue;
            };
            for character in text.chars() {
                if character == ':' && done.len() + 1 < count {
                    done.push(std::mem::take(&mut current));
                } else {
                    current.push(character);
                }
            }
        }
        done.push(current);
        done
    }

    /// `Some` only if the pattern matches this text and no other.
    pub(crate) fn literal(&self) -> Option<&str> {
        match self.0.as_slice() {
            [Token::Literal(text)] => Some(text),
            _ => None,
        }
    }

    pub(crate) fn has_wildcard(&self) -> bool {
        self.0.iter().any(|token| matches!(token, Token::AnyCharacter | Token::AnyText))
    }

    pub(crate) fn has_variable(&self) -> bool {
        self.keys().next().is_some()
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &Key> {
        self.0.iter().filter_map(|token| match token {
            Token::Variable { key, .. } => Some(&**key),
            _ => None,
        })
    }

    pub(crate) fn matches(&self, text: &str, request: &Request<'_>) -> bool {
        self.matches_by(text, request, |text, prefix| text.strip_prefix(prefix))
    }

    /// Whether every text that begins with `prefix` matches. Only a final `*` proves that.
    pub(crate) fn covers_prefix(&self, prefix: &str, request: &Request<'_>) -> bool {
        matches!(self.0.last(), Some(Token::AnyText)) && self.matches(prefix, request)
    }

    /// Whether some text that begins with `prefix` matches.
    pub(crate) fn overlaps_prefix(&self, mut prefix: &str, request: &Request<'_>) -> bool {
        for token in &self.0 {
            let strip = |text: &str| {
                prefix.strip_prefix(text).or_else(|| text.starts_with(prefix).then_some(""))
            };
            let rest = match token {
                Token::AnyText => Some(""),
                Token::AnyCharacter => without_first(prefix).or(Some("")),
                Token::Literal(literal) => strip(literal),
                Token::Variable { key, default } => {
                    request.value(key).or(default.as_deref()).and_then(strip)
                }
            };
            let Some(rest) = rest else { return false };
            prefix = rest;
        }
        prefix.is_empty()
    }

    #[inline]
    pub(crate) fn matches_ignoring_ascii_case(&self, text: &str, request: &Request<'_>) -> bool {
        // Most actions are plain names, and differ in length.
        if let Some(literal) = self.literal() {
            return literal.eq_ignore_ascii_case(text);
        }
        self.matches_by(text, request, |text, prefix| {
            let (start, rest) = text.split_at_checked(prefix.len())?;
            start.eq_ignore_ascii_case(prefix).then_some(rest)
        })
    }

    pub(crate) fn matches_ignoring_case(&self, text: &str, request: &Request<'_>) -> bool {
        self.matches_by(text, request, |text, prefix| {
            let mut rest = text.chars();
            let is_next =
                |a: char| rest.next().is_some_and(|b| a.to_lowercase().eq(b.to_lowercase()));
            prefix.chars().all(is_next).then_some(rest.as_str())
        })
    }

    /// Backtracks only to the latest `*`, so the time is bounded by the product of the two lengths.
    /// A pattern matches nothing if one of its variables has no value.
    fn matches_by<'t>(
        &self,
        mut text: &'t str,
        request: &Request<'_>,
        strip: impl Fn(&'t str, &str) -> Option<&'t str>,
    ) -> bool {
        let mut tokens = self.0.iter();
        let mut latest_star = None;
        loop {
            let rest = match tokens.next() {
                None if text.is_empty() => return true,
                None => None,
                Some(Token::AnyText) if tokens.as_slice().is_empty() => return true,
                Some(Token::AnyText) => {
                    latest_star = Some((tokens.clone(), text));
                    continue;
                }
                Some(Token::AnyCharacter) => without_first(text),
                Some(Token::Literal(literal)) => strip(text, literal),
                Some(Token::Variable { key, default }) => {
                    match (request.value(key), default.as_deref()) {
                        (Some(value), _) | (None, Some(value)) => strip(text, value),
                        (None, None) => return false,
                    }
                }
            };
            if let Some(rest) = rest {
                text = rest;
                continue;
            }
            let Some((after_star, start)) = &mut latest_star else { return false };
            let Some(later) = without_first(start) else { return false };
            (tokens, text, *start) = (after_star.clone(), later, later);
        }
    }
}

fn without_first(text: &str) -> Option<&str> {
    text.strip_prefix(|_: char| true)
}

/// Splits what follows `${` into the name, the default and the text after the variable.
fn split_variable(text: &str) -> Option<(&str, Option<&str>, &str)> {
    let (name, rest) = text.split_at(text.find([',', '}'])?);
    let Some(rest) = rest.strip_prefix(',') else {
        return Some((name, None, rest.strip_prefix('}')?));
    };
    let (default, rest) = rest.trim_start().strip_prefix('\'')?.split_once('\'')?;
    Some((name, Some(default), rest.trim_start().strip_prefix('}')?))
}

fn variable(name: &str, default: Option<&str>) -> Result<Token, Invalid> {
    if matches!((name, default), ("*" | "?" | "$", None)) {
        return Ok(Token::Literal(name.to_owned()));
    }
    let key: Key = name.trim().parse()?;
    if key.is_multivalued() {
        return Err(invalid!("{key} is multivalued, so it cannot be a variable"));
    }
    Ok(Token::Variable { key: Box::new(key), default: default.map(Box::from) })
}
