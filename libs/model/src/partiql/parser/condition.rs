//! Conditions.
//!
//! Precedence, strongest first: brackets, predicates, `NOT`, `AND`, `OR`. Brackets may hold a condition or an
//! operand, and only the text after them shows which. So a group is parsed to a [`Node`], which can be both.

use crate::partiql::ast::{Comparator, Condition, Operand};
use crate::partiql::lexer::TokenKind;
use crate::value::AttributeValue;

use super::update::unsupported_operator;
use super::{ApiError, Parsed, Parser, malformed};

/// A condition or an operand.
enum Node {
    Condition(Box<Condition>),
    Operand(Box<Operand>),
}

impl Parser<'_> {
    /// Reads a whole condition.
    pub(super) fn condition(&mut self) -> Parsed<Condition> {
        let node = self.disjunction()?;
        into_condition(node)
    }

    /// Reads conditions joined by `OR`, or a lone operand.
    fn disjunction(&mut self) -> Parsed<Node> {
        let first = self.conjunction()?;
        if !self.at_word("OR") {
            return Ok(first);
        }
        let mut any = Vec::new();
        push_or(into_condition(first)?, &mut any);
        while self.eat_word("OR") {
            self.expect_right_side()?;
            push_or(into_condition(self.conjunction()?)?, &mut any);
        }
        Ok(Node::Condition(Box::new(Condition::Or(any))))
    }

    /// Reads conditions joined by `AND`, or a lone operand.
    fn conjunction(&mut self) -> Parsed<Node> {
        let first = self.negation()?;
        if !self.at_word("AND") {
            return Ok(first);
        }
        let mut all = Vec::new();
        push_and(into_condition(first)?, &mut all);
        while self.eat_word("AND") {
            self.expect_right_side()?;
            push_and(into_condition(self.negation()?)?, &mut all);
        }
        Ok(Node::Condition(Box::new(Condition::And(all))))
    }

    /// Reads a predicate with any number of `NOT` before it. Two of them cancel out.
    fn negation(&mut self) -> Parsed<Node> {
        let mut negations = 0_usize;
        while self.eat_word("NOT") {
            negations += 1;
        }
        let node = self.predicate()?;
        if negations == 0 {
            return Ok(node);
        }
        let condition = into_condition(node)?;
        Ok(Node::Condition(Box::new(if negations.is_multiple_of(2) {
            condition
        } else {
            negated(condition)
        })))
    }

    fn predicate(&mut self) -> Parsed<Node> {
        let left = self.primary()?;
        self.refuse_arithmetic()?;
        let token = self.peek();
        if token.kind == TokenKind::Symbol
            && let Some(comparator) = Comparator::from_text(token.text)
        {
            self.bump();
            self.expect_right_side()?;
            let right = self.primary()?;
            self.refuse_arithmetic()?;
            let condition = compared(left, comparator, right)?;
            return Ok(Node::Condition(Box::new(condition)));
        }
        self.word_predicate(left)
    }

    /// Reads the rest of a predicate that has a word after its first operand: `[NOT] BETWEEN`, `[NOT] IN`, `IS
    /// [NOT]`.
    fn word_predicate(&mut self, left: Node) -> Parsed<Node> {
        let is_negated = self.at_word("NOT");
        if !is_negated && !["BETWEEN", "IN", "IS", "LIKE"].iter().any(|word| self.at_word(word)) {
            return Ok(left);
        }
        if is_negated {
            self.bump();
        }
        let word = self.bump().text.to_ascii_uppercase();
        let condition = match word.as_str() {
            "BETWEEN" => {
                let value = into_operand(left, "BETWEEN")?;
                let low = self.operand("BETWEEN")?;
                self.expect_word("AND")?;
                Condition::Between(value, low, self.operand("BETWEEN")?)
            }
            "IN" => membership(left, self.candidates()?)?,
            "IS" if !is_negated => self.type_test(into_operand(left, "IS")?)?,
            "LIKE" => {
                return Err(unsupported_operator("Condition", "LIKE"));
            }
            _ => return Err(malformed("Unexpected keyword")),
        };
        Ok(Node::Condition(Box::new(if is_negated { negated(condition) } else { condition })))
    }

    /// `[a, b]` or `(a, b)`.
    fn candidates(&mut self) -> Parsed<Vec<Node>> {
        self.enter()?;
        let close = if self.eat("[") {
            "]"
        } else if self.eat("(") {
            ")"
        } else if self.eat("<<") {
            ">>"
        } else {
            return Err(self.unexpected_term());
        };
        let mut candidates = vec![self.term()?];
        while self.eat(",") {
            candidates.push(self.term()?);
        }
        self.expect(close)?;
        self.leave();
        Ok(candidates)
    }

    /// Reads the words after `IS`: `[NOT] MISSING`, `[NOT] NULL`, `[NOT] type`.
    fn type_test(&mut self, operand: Operand) -> Parsed<Condition> {
        let is_negated = self.eat_word("NOT");
        let token = self.bump();
        let word = token.text.to_ascii_uppercase();
        if token.kind != TokenKind::Word {
            return Err(malformed("Expected type name"));
        }
        if word == "MISSING" {
            let Operand::Path(path) = operand else {
                return Err(requires_path("MISSING"));
            };
            return Ok(if is_negated { Condition::Exists(path) } else { Condition::Missing(path) });
        }
        let types: &[&str] = match word.as_str() {
            "NULL" => &["NULL"],
            "BOOL" | "BOOLEAN" => &["BOOL"],
            "INT" | "INTEGER" | "SMALLINT" | "DECIMAL" | "NUMERIC" | "FLOAT" | "REAL"
            | "NUMBER" => &["N"],
            "STRING" | "CHAR" | "CHARACTER" | "VARCHAR" | "SYMBOL" => &["S"],
            "BLOB" | "BINARY" => &["B"],
            "LIST" => &["L"],
            "MAP" | "STRUCT" | "TUPLE" => &["M"],
            "BAG" | "SET" => &["SS", "NS", "BS"],
            _ => return Err(malformed("Expected type name")),
        };
        let mut tests: Vec<Condition> = types
            .iter()
            .map(|name| Condition::HasType(operand.clone(), AttributeValue::string(*name)))
            .collect();
        let test = match tests.pop() {
            Some(only) if tests.is_empty() => only,
            Some(last) => {
                tests.push(last);
                Condition::Or(tests)
            }
            None => return Err(malformed("Expected type name")),
        };
        Ok(if is_negated { negated(test) } else { test })
    }

    fn operand(&mut self, operator: &str) -> Parsed<Operand> {
        into_operand(self.term()?, operator)
    }

    /// Reads a primary that no arithmetic follows.
    fn term(&mut self) -> Parsed<Node> {
        let node = self.primary()?;
        self.refuse_arithmetic()?;
        Ok(node)
    }

    /// Reads a group in brackets, a function, a path or a value.
    fn primary(&mut self) -> Parsed<Node> {
        if self.eat("(") {
            self.enter()?;
            let inner = self.disjunction()?;
            self.expect(")")?;
            self.leave();
            return Ok(inner);
        }
        if self.at_expression_function() {
            return self.function();
        }
        let operand = if self.at_name() {
            Operand::Path(self.path()?)
        } else if self.eat_word("MISSING") {
            self.note("MISSING must be compared using IS operator");
            Operand::Value(AttributeValue::Null)
        } else {
            Operand::Value(self.value()?)
        };
        Ok(Node::Operand(Box::new(operand)))
    }

    fn function(&mut self) -> Parsed<Node> {
        let written = self.bump();
        let name = written.text.to_ascii_lowercase();
        self.expect("(")?;
        if name == "exists" {
            return Err(ApiError::validation(
                "EXISTS can only be used in ExecuteTransaction write requests.",
            ));
        }
        self.enter()?;
        let mut arguments = Vec::new();
        if !self.at(")") {
            arguments.push(self.operand(&name)?);
            while self.eat(",") {
                arguments.push(self.operand(&name)?);
            }
        }
        self.expect(")")?;
        self.leave();
        let arity = match name.as_str() {
            "size" | "attribute_exists" | "attribute_not_exists" => 1,
            "begins_with" | "contains" | "attribute_type" => 2,
            _ => return Err(self.unknown_function(&written)),
        };
        called(&name, arity, arguments)
    }
}

/// An `IN`. With a single candidate it is an equality, which can name a key.
///
/// A condition function is a value of the type BOOL. It is compared as with `=`, and the results are joined by `OR`.
fn membership(value: Node, candidates: Vec<Node>) -> Parsed<Condition> {
    let value = into_operand(value, "IN")?;
    let mut operands = Vec::new();
    let mut any = Vec::new();
    for candidate in candidates {
        match candidate {
            Node::Operand(operand) => operands.push(*operand),
            // The value is written for each such candidate, so it must be short.
            function @ Node::Condition(_) if matches!(value, Operand::Path(_)) => {
                let value = Node::Operand(Box::new(value.clone()));
                push_or(compared(value, Comparator::Equal, function)?, &mut any);
            }
            Node::Condition(_) => return Err(wrong_type("IN", "BOOL")),
        }
    }
    let listed = match <[Operand; 1]>::try_from(operands) {
        Ok([only]) => Some(Condition::Compare(Comparator::Equal, value, only)),
        Err(operands) => (!operands.is_empty()).then_some(Condition::In(value, operands)),
    };
    any.extend(listed);
    Ok(<[Condition; 1]>::try_from(any).map_or_else(Condition::Or, |[only]| only))
}

/// A function call, which must have `arity` arguments.
fn called(name: &str, arity: usize, arguments: Vec<Operand>) -> Parsed<Node> {
    let count = arguments.len();
    let mut arguments = arguments.into_iter();
    let condition = match (name, arguments.next(), arguments.next()) {
        _ if count != arity => {
            return Err(ApiError::validation(format!(
                "Incorrect number of operands for operator or function; operator or function: \
                 {name}, number of operands: {count}"
            )));
        }
        ("size", Some(Operand::Path(path)), None) => {
            return Ok(Node::Operand(Box::new(Operand::Size(path))));
        }
        ("attribute_exists", Some(Operand::Path(path)), None) => Condition::Exists(path),
        ("attribute_not_exists", Some(Operand::Path(path)), None) => Condition::Missing(path),
        ("attribute_type", Some(operand), Some(Operand::Value(type_name))) => {
            Condition::HasType(operand, type_name)
        }
        ("begins_with", Some(operand), Some(prefix)) => Condition::BeginsWith(operand, prefix),
        ("contains", Some(operand), Some(element)) => Condition::Contains(operand, element),
        _ => return Err(requires_path(name)),
    };
    Ok(Node::Condition(Box::new(condition)))
}

fn push_or(condition: Condition, any: &mut Vec<Condition>) {
    match condition {
        Condition::Or(inner) => any.extend(inner),
        other => any.push(other),
    }
}

fn push_and(condition: Condition, all: &mut Vec<Condition>) {
    match condition {
        Condition::And(inner) => all.extend(inner),
        other => all.push(other),
    }
}

fn negated(condition: Condition) -> Condition {
    match condition {
        Condition::Not(inner) => *inner,
        other => Condition::Not(Box::new(other)),
    }
}

fn into_condition(node: Node) -> Parsed<Condition> {
    match node {
        Node::Condition(condition) => Ok(*condition),
        Node::Operand(_) => Err(malformed("Expected a condition")),
    }
}

fn into_operand(node: Node, operator: &str) -> Parsed<Operand> {
    match node {
        Node::Operand(operand) => Ok(*operand),
        // A condition is a value of the type BOOL.
        Node::Condition(_) => Err(wrong_type(operator, "BOOL")),
    }
}

/// Compares two operands, a condition with `TRUE` or `FALSE`, or a condition function with an attribute or another such function.
fn compared(left: Node, comparator: Comparator, right: Node) -> Parsed<Condition> {
    let wrong = || wrong_type(comparator.as_str(), "BOOL");
    let (condition, other) = match (left, right) {
        (Node::Operand(left), Node::Operand(right)) => {
            return Ok(Condition::Compare(comparator, *left, *right));
        }
        (Node::Condition(condition), other) | (other, Node::Condition(condition)) => {
            (*condition, other)
        }
    };
    let is_equal = match comparator {
        Comparator::Equal => true,
        Comparator::NotEqual => false,
        _ => return Err(wrong()),
    };
    let (is_true, is_false) = match other {
        Node::Operand(operand) => match *operand {
            Operand::Value(AttributeValue::Bool(value)) => {
                return Ok(if value == is_equal { condition } else { negated(condition) });
            }
            path @ Operand::Path(_) => {
                let is = |value| {
                    Condition::Compare(
                        Comparator::Equal,
                        path.clone(),
                        Operand::Value(AttributeValue::Bool(value)),
                    )
                };
                (is(true), is(false))
            }
            Operand::Value(_) | Operand::Size(_) => return Err(wrong()),
        },
        Node::Condition(other) if is_function(&other) => ((*other).clone(), negated(*other)),
        Node::Condition(_) => return Err(wrong()),
    };
    // The condition is written twice, so nested comparisons would grow exponentially.
    if !is_function(&condition) {
        return Err(wrong());
    }
    let both_true = Condition::And(vec![condition.clone(), is_true]);
    let equal = Condition::Or(vec![both_true, Condition::And(vec![negated(condition), is_false])]);
    Ok(if is_equal { equal } else { negated(equal) })
}

fn is_function(condition: &Condition) -> bool {
    use Condition::{BeginsWith, Contains, Exists, HasType, Missing};
    matches!(condition, Exists(_) | Missing(_) | HasType(..) | BeginsWith(..) | Contains(..))
}

fn wrong_type(operator: &str, type_name: &str) -> ApiError {
    ApiError::validation(format!(
        "Incorrect operand type for operator or function; operator or function: {operator}, \
         operand type: {type_name}"
    ))
}

fn requires_path(function: &str) -> ApiError {
    ApiError::validation(format!(
        "Operator or function requires a document path; operator or function: {function}"
    ))
}
