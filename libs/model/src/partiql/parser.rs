//! The parser's common part: tokens, errors, names, paths, and the limit on nesting.
//!
//! There are two kinds of mistakes, as in the service. Text that is not PartiQL ends the parsing at once. Features of
//! PartiQL that the service does not have are noted, and only reported if the rest of the statement is well formed.

mod condition;
mod keywords;
mod statement;
mod update;
mod value;

use crate::error::ApiError;
use crate::expression::{DocumentPath, LIST_INDEX_MAX, PathElement};
use crate::value::{AttributeValue, check_attribute_name};

use super::ast::Statement;
use super::lexer::{Token, TokenKind, tokenize, unquoted};

pub(super) use self::statement::{KEY_REQUIRED, returning_clause};

/// The deepest nesting of brackets that is accepted.
///
/// Documents nest 32 levels at most, and real conditions less. There are seven stack frames for each open bracket,
/// and even an unoptimised build must fit them into a thread's 2 MiB.
const DEPTH_MAX: usize = 64;

/// The number of values differs from the number of `?`.
const PARAMETERS_DIFFER: &str = "Number of parameters in request and statement don't match.";

/// The result of parsing a piece of a statement.
type Parsed<T> = Result<T, ApiError>;

/// Parses a statement with the values of its `?`.
///
/// # Errors
/// A ValidationException in the service's words.
pub(super) fn parse(text: &str, parameters: &[AttributeValue]) -> Result<Statement, ApiError> {
    let mut parser = Parser {
        text,
        tokens: tokenize(text).ok_or_else(|| malformed(""))?,
        position: 0,
        depth: 0,
        parameters,
        parameters_used: 0,
        noted: None,
    };
    let statement = parser.statement()?;
    let one_more = parser.eat(";");
    if parser.peek().kind != TokenKind::End {
        return Err(malformed(if one_more {
            "Unexpected token after semicolon. (Only one query is allowed.)"
        } else {
            "Unexpected token after expression"
        }));
    }
    parser.noted.map_or(Ok(statement), Err)
}

/// The error for text that is not PartiQL.
fn malformed(detail: &str) -> ApiError {
    ApiError::validation(format!("Statement wasn't well formed, can't be processed: {detail}"))
}

/// A position in the tokens of a statement, with what was found before it.
struct Parser<'t> {
    text: &'t str,
    tokens: Vec<Token<'t>>,
    position: usize,
    depth: usize,
    parameters: &'t [AttributeValue],
    parameters_used: usize,
    /// The first feature of PartiQL that the service does not have.
    noted: Option<ApiError>,
}

impl<'t> Parser<'t> {
    fn peek(&self) -> Token<'t> {
        self.peek_at(0)
    }

    /// The token `ahead` places after the current one, or the end if there is none.
    fn peek_at(&self, ahead: usize) -> Token<'t> {
        let end = Token { kind: TokenKind::End, text: "", start: self.text.len() };
        self.tokens.get(self.position.saturating_add(ahead)).copied().unwrap_or(end)
    }

    fn bump(&mut self) -> Token<'t> {
        let token = self.peek();
        if token.kind != TokenKind::End {
            self.position += 1;
        }
        token
    }

    /// Whether the current token is this symbol.
    fn at(&self, symbol: &str) -> bool {
        let token = self.peek();
        token.kind == TokenKind::Symbol && token.text == symbol
    }

    /// Moves behind the current token if it is this symbol.
    fn eat(&mut self, symbol: &str) -> bool {
        let found = self.at(symbol);
        if found {
            self.position += 1;
        }
        found
    }

    fn expect(&mut self, symbol: &str) -> Parsed<()> {
        if self.eat(symbol) {
            Ok(())
        } else {
            let named = match symbol {
                ")" => "RIGHT_PAREN",
                "]" => "RIGHT_BRACKET",
                "}" => "RIGHT_CURLY",
                ">>" => "RIGHT_DOUBLE_ANGLE_BRACKET",
                ":" => "COLON",
                "=" => "'='",
                other => other,
            };
            Err(malformed(&format!("Expected {named}")))
        }
    }

    /// Whether the current token is this word, in any case.
    fn at_word(&self, word: &str) -> bool {
        let token = self.peek();
        token.kind == TokenKind::Word && token.text.eq_ignore_ascii_case(word)
    }

    /// Moves behind the current token if it is this word.
    fn eat_word(&mut self, word: &str) -> bool {
        let found = self.at_word(word);
        if found {
            self.position += 1;
        }
        found
    }

    fn expect_word(&mut self, word: &str) -> Parsed<()> {
        if self.eat_word(word) {
            Ok(())
        } else {
            Err(malformed(&format!("Expected {word} keyword")))
        }
    }

    /// The error for the current token where an expression should begin.
    fn unexpected_term(&self) -> ApiError {
        if self.at_reserved_word() {
            malformed("Unexpected keyword")
        } else {
            malformed("Unexpected term")
        }
    }

    fn at_reserved_word(&self) -> bool {
        let token = self.peek();
        token.kind == TokenKind::Word && keywords::is_keyword(token.text)
    }

    /// Whether the current token is a name, bare or in quotes.
    fn at_name(&self) -> bool {
        match self.peek().kind {
            TokenKind::QuotedName => true,
            TokenKind::Word => !self.at_reserved_word(),
            _ => false,
        }
    }

    /// Whether a function call begins here. The word before the bracket may be a keyword.
    fn at_function(&self) -> bool {
        let next = self.peek_at(1);
        self.peek().kind == TokenKind::Word && next.kind == TokenKind::Symbol && next.text == "("
    }

    /// Whether a function call begins here, in a place where a bracket may also follow a keyword that is not a
    /// function, such as `IN`.
    fn at_expression_function(&self) -> bool {
        self.at_function()
            && (!self.at_reserved_word() || keywords::is_function_keyword(self.peek().text))
    }

    fn at_function_named(&self, name: &str) -> bool {
        self.at_function() && self.at_word(name)
    }

    /// Notes a mistake that is reported at the end. Only the first one is kept.
    fn note(&mut self, message: impl Into<String>) {
        if self.noted.is_none() {
            self.noted = Some(ApiError::validation(message));
        }
    }

    /// The position of a token as messages show it: line, column, length.
    fn place(&self, token: &Token<'_>) -> String {
        self.place_of(token.start, token.text.chars().count())
    }

    fn place_of(&self, start: usize, length: usize) -> String {
        let before = self.text.get(..start).unwrap_or_default();
        let line = before.matches('\n').count() + 1;
        let line_start = before.rfind('\n').map_or(0, |at| at + 1);
        let column = before.get(line_start..).map_or(0, |text| text.chars().count());
        format!("{line}:{}:{length}", column + 1)
    }

    /// Counts an open bracket, and fails if brackets nest too deep.
    fn enter(&mut self) -> Parsed<()> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            let noted = self.noted.take();
            return Err(noted.unwrap_or_else(|| malformed("The statement nests too deep")));
        }
        Ok(())
    }

    fn leave(&mut self) {
        self.depth -= 1;
    }

    /// A name, bare or in quotes.
    fn name(&mut self) -> Parsed<String> {
        if !self.at_name() {
            return Err(self.unexpected_term());
        }
        let token = self.bump();
        Ok(match token.kind {
            TokenKind::QuotedName => unquoted(token.text),
            _ => token.text.to_owned(),
        })
    }

    /// Refuses a token that is not a name in the place of the table or attribute that a statement changes.
    fn expect_target(&self) -> Parsed<()> {
        if self.at_name() { Ok(()) } else { Err(malformed("Expected identifier for simple path")) }
    }

    /// Refuses a statement that ends after an operator.
    fn expect_right_side(&self) -> Parsed<()> {
        if self.peek().kind == TokenKind::End {
            Err(malformed("Missing right-hand side expression of infix operator"))
        } else {
            Ok(())
        }
    }

    /// Reads the name after a dot.
    fn member_name(&mut self) -> Parsed<String> {
        if !self.at_name() {
            return Err(malformed("Invalid path dot component"));
        }
        self.name()
    }

    /// Reads the name of an attribute, which must not be empty.
    fn attribute_name(&mut self) -> Parsed<String> {
        let name = self.name()?;
        self.note_attribute_name(&name);
        Ok(name)
    }

    /// Notes a mistake if no attribute can have this name.
    fn note_attribute_name(&mut self, name: &str) {
        if let Err(error) = check_attribute_name(name) {
            self.noted.get_or_insert(error);
        }
    }

    /// `name { "." name | "[" index "]" }`.
    fn path(&mut self) -> Parsed<DocumentPath> {
        let attribute = self.attribute_name()?;
        let mut steps = Vec::new();
        loop {
            if self.eat(".") {
                let name = self.member_name()?;
                self.note_attribute_name(&name);
                steps.push(PathElement::Attribute(name));
            } else if self.eat("[") {
                steps.push(PathElement::Index(self.list_index()?));
                self.expect("]")?;
            } else {
                return Ok(DocumentPath::new(attribute, steps));
            }
        }
    }

    fn list_index(&mut self) -> Parsed<usize> {
        let negative = self.eat("-");
        let token = self.bump();
        if token.kind != TokenKind::Number {
            return Err(malformed("Unexpected path component"));
        }
        match token.text.parse::<usize>() {
            Ok(index) if !negative && index <= LIST_INDEX_MAX => Ok(index),
            _ => {
                let sign = if negative { "-" } else { "" };
                let place = self.place(&token);
                self.note(format!(
                    "List index is not within the allowable range; index: [{sign}{}] at {place}",
                    token.text
                ));
                Ok(0)
            }
        }
    }

    /// The value of the next `?`.
    fn parameter(&mut self) -> AttributeValue {
        let value = self.parameters.get(self.parameters_used).cloned();
        self.parameters_used += 1;
        value.unwrap_or_else(|| {
            self.note(PARAMETERS_DIFFER);
            AttributeValue::Null
        })
    }

    /// Moves after the bracket that closes the one at the current position.
    fn skip_brackets(&mut self) -> Parsed<()> {
        let mut open = 0_usize;
        loop {
            let token = self.bump();
            match (token.kind, token.text) {
                (TokenKind::End, _) => return Err(malformed("Expected RIGHT_PAREN")),
                (TokenKind::Symbol, "(") => open += 1,
                (TokenKind::Symbol, ")") => {
                    open = open.saturating_sub(1);
                    if open == 0 {
                        return Ok(());
                    }
                }
                (TokenKind::Symbol, "?") => self.parameters_used += 1,
                _ => {}
            }
        }
    }
}
