//! Checks requests on backups and the like by rules for their members: [`members`] has those of each operation.
//!
//! What is left to an operation is to take the members out, and to check how they go together.

use serde::de::value::{Error as WordError, StrDeserializer};
use serde::de::{DeserializeOwned, IntoDeserializer, MapAccess, SeqAccess};

use crate::error::ApiError;
use crate::json::read::{
    Context, Double, Expected, List, Member, Members, Shape, Structure, Text, java_class,
    read_document,
};
use crate::operations::constraints::Constraints;
use crate::operations::name::Operation;

mod classes;
mod members;
mod tables;
pub(super) mod vectors;

/// The service's rule for one member of a structure.
#[derive(Debug)]
pub(super) struct Rule {
    /// The name in the API.
    name: &'static str,
    is_required: bool,
    kind: Kind,
}

/// A structure of the service's model: its name and its members, in the order in which errors list them.
#[derive(Debug)]
pub(super) struct Class(pub(super) &'static str, pub(super) &'static [Rule]);

/// A pattern for strings: the regular expression that errors show, and a function that checks it.
#[derive(Debug)]
pub(super) struct Pattern(pub(super) &'static str, pub(super) fn(&str) -> bool);

/// The type of a member. Two numbers are its bounds, both included.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    /// A string whose length in characters has these bounds.
    Text(usize, usize),
    /// A string whose length has these bounds, and that must match a pattern.
    Formed(usize, usize, &'static Pattern),
    /// The name of a table, an index or a backup.
    Name,
    /// A table by its name or ARN.
    Table,
    /// One of these words, written as errors list them.
    Word(&'static str),
    /// A whole number, which the service's errors call an `Integer`.
    Integer(i64, i64),
    /// A whole number, which the service's errors call a `Long`.
    Long(i64, i64),
    /// A number with a fraction, such as a time in seconds since 1970.
    Fraction,
    /// A boolean.
    Flag,
    /// A structure.
    One(&'static Class),
    /// A list of structures whose length has these bounds.
    Many(usize, usize, &'static Class),
    /// A list of strings of this kind, whose length has these bounds.
    Strings(usize, usize, &'static Kind),
}

pub(super) const fn required(name: &'static str, kind: Kind) -> Rule {
    Rule { name, is_required: true, kind }
}

pub(super) const fn optional(name: &'static str, kind: Kind) -> Rule {
    Rule { name, is_required: false, kind }
}

/// A structure of a request.
#[derive(Debug)]
pub(super) struct Given {
    members: Vec<(&'static Rule, Option<Value>)>,
}

#[derive(Debug)]
enum Value {
    Text(String),
    Number(i64),
    One(Given),
    Many(Vec<Given>),
    Strings(Vec<String>),
    Fraction(f64),
    Flag(bool),
}

impl Given {
    /// Reads a request and checks the rules for its members.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub(super) fn parse(operation: Operation, body: &[u8]) -> Result<Given, ApiError> {
        let mut given = Given::nothing(members::of(operation));
        read_document(body, &Context::default(), &mut given)?;
        let mut constraints = Constraints::default();
        given.constrain("", &mut constraints);
        constraints.finish().map(|()| given)
    }

    /// The string in that member.
    pub(super) fn text(&self, name: &str) -> Option<&str> {
        match self.value(name)? {
            Value::Text(text) => Some(text),
            _ => None,
        }
    }

    /// As [`Given::text`], for a request that keeps it.
    pub(super) fn owned(&self, name: &str) -> Option<String> {
        self.text(name).map(str::to_owned)
    }

    /// As [`Given::owned`], for a member that the rules require.
    pub(super) fn required_text(&self, name: &str) -> String {
        self.owned(name).unwrap_or_default()
    }

    /// The word in that member, as the type that has its name.
    pub(super) fn word<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        named(self.text(name)?)
    }

    /// The words in that member.
    pub(super) fn words<T: DeserializeOwned>(&self, name: &str) -> Vec<T> {
        self.texts(name).unwrap_or_default().iter().filter_map(|word| named(word)).collect()
    }

    /// The whole number in that member.
    pub(super) fn whole(&self, name: &str) -> Option<i64> {
        match self.value(name)? {
            Value::Number(number) => Some(*number),
            _ => None,
        }
    }

    /// As [`Given::whole`], for the length of a page.
    pub(super) fn count(&self, name: &str) -> Option<usize> {
        self.whole(name).and_then(|number| usize::try_from(number).ok())
    }

    /// The number with a fraction in that member.
    pub(super) fn fraction(&self, name: &str) -> Option<f64> {
        match self.value(name)? {
            Value::Fraction(number) => Some(*number),
            _ => None,
        }
    }

    /// The boolean in that member.
    pub(super) fn flag(&self, name: &str) -> Option<bool> {
        match self.value(name)? {
            Value::Flag(flag) => Some(*flag),
            _ => None,
        }
    }

    /// The structure in that member.
    pub(super) fn structure(&self, name: &str) -> Option<&Given> {
        match self.value(name)? {
            Value::One(given) => Some(given),
            _ => None,
        }
    }

    /// The structures in that member.
    pub(super) fn structures(&self, name: &str) -> Option<&[Given]> {
        match self.value(name)? {
            Value::Many(elements) => Some(elements),
            _ => None,
        }
    }

    /// The strings in that member.
    pub(super) fn texts(&self, name: &str) -> Option<&[String]> {
        match self.value(name)? {
            Value::Strings(texts) => Some(texts),
            _ => None,
        }
    }

    fn value(&self, name: &str) -> Option<&Value> {
        let (_, value) = self.members.iter().find(|(rule, _)| rule.name == name)?;
        value.as_ref()
    }

    fn nothing(rules: &'static [Rule]) -> Given {
        Given { members: rules.iter().map(|rule| (rule, None)).collect() }
    }

    /// Adds a constraint for each broken rule. `path` leads to the structure and ends with a dot; it is empty for the
    /// request itself.
    fn constrain(&self, path: &str, constraints: &mut Constraints) {
        for (rule, value) in &self.members {
            let path = format!("{path}{}", member_path(rule.name));
            match value {
                Some(value) => rule.kind.constrain(&path, value, constraints),
                None if rule.is_required => constraints.add_null(&path),
                None => {}
            }
        }
    }
}

impl Kind {
    fn constrain(self, path: &str, value: &Value, constraints: &mut Constraints) {
        match (self, value) {
            (Kind::Text(min, max), Value::Text(text)) => constraints.length(path, text, min, max),
            (Kind::Formed(min, max, Pattern(pattern, matches)), Value::Text(text)) => {
                if !matches(text) {
                    let rule = format!("satisfy regular expression pattern: {pattern}");
                    constraints.add(path, text, &rule);
                }
                constraints.length(path, text, min, max);
            }
            (Kind::Name, Value::Text(text)) => constraints.name(path, Some(text)),
            (Kind::Table, Value::Text(text)) => constraints.table(path, text, 1),
            (Kind::Word(words), Value::Text(text)) => {
                let mut known = words.trim_matches(['[', ']']).split(", ");
                if !known.any(|word| word == text) {
                    constraints.add(path, text, &format!("satisfy enum value set: {words}"));
                }
            }
            (Kind::Integer(min, max) | Kind::Long(min, max), Value::Number(number)) => {
                constraints.range(path, Some(*number), min, max);
            }
            (Kind::One(_), Value::One(given)) => {
                given.constrain(&format!("{path}."), constraints);
            }
            (Kind::Many(min, max, _), Value::Many(elements)) => {
                constraints.count(path, elements.len(), min, max);
                for (at, element) in elements.iter().enumerate() {
                    element.constrain(&format!("{path}.{}.member.", at + 1), constraints);
                }
            }
            (Kind::Strings(min, max, kind), Value::Strings(elements)) => {
                constraints.count(path, elements.len(), min, max);
                for (at, element) in elements.iter().enumerate() {
                    let path = format!("{path}.{}.member", at + 1);
                    kind.constrain(&path, &Value::Text(element.clone()), constraints);
                }
            }
            // The other kinds have no bounds.
            _ => {}
        }
    }

    fn read<'de, A: MapAccess<'de>>(
        self,
        value: Member<'_, 'de, A>,
    ) -> Result<Option<Value>, A::Error> {
        Ok(match self {
            Kind::Text(..) | Kind::Formed(..) | Kind::Name | Kind::Table | Kind::Word(_) => {
                value.text()?.map(Value::Text)
            }
            Kind::Integer(..) => value.integer()?.map(Value::Number),
            Kind::Long(..) => value.long()?.map(Value::Number),
            Kind::Fraction => value.read(Double)?.map(Value::Fraction),
            Kind::Flag => value.boolean()?.map(Value::Flag),
            Kind::One(Class(name, rules)) => {
                let mut given = Given::nothing(rules);
                let is_given = value.structure_named(name, &mut given)?;
                is_given.then_some(Value::One(given))
            }
            Kind::Many(_, _, class) => value.read(List(Element(class)))?.map(Value::Many),
            Kind::Strings(..) => value
                .read(List(Text))?
                .map(|texts| Value::Strings(texts.into_iter().flatten().collect())),
        })
    }
}

impl Members for Given {
    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match self.members.iter_mut().find(|(rule, _)| rule.name == name) {
            Some((rule, member)) => *member = rule.kind.read(value)?,
            None => value.ignore()?,
        }
        Ok(())
    }
}

/// The value of an enum that serde writes as this word.
fn named<T: DeserializeOwned>(word: &str) -> Option<T> {
    let word: StrDeserializer<'_, WordError> = word.into_deserializer();
    T::deserialize(word).ok()
}

/// An element of a list of structures.
#[derive(Clone, Copy)]
struct Element(&'static Class);

impl Element {
    fn into<'m>(self, given: &'m mut Given) -> Structure<'m, Given> {
        Structure { members: given, class: Expected::Structure, name: self.0.0 }
    }
}

impl Shape for Element {
    type Output = Given;
    const EXPECTED: Expected = Expected::Structure;

    /// Only the error for an array would show this, and [`Element::on_array`] knows the class.
    fn java_type() -> String {
        java_class(Given::CLASS)
    }

    fn on_null(self, _context: &Context) -> Given {
        Given::nothing(self.0.1)
    }

    fn on_array<'de, A: SeqAccess<'de>>(
        self,
        context: &Context,
        array: A,
    ) -> Result<Given, A::Error> {
        let mut given = Given::nothing(self.0.1);
        self.into(&mut given).on_array(context, array)?;
        Ok(given)
    }

    fn on_object<'de, A: MapAccess<'de>>(
        self,
        context: &Context,
        object: A,
    ) -> Result<Given, A::Error> {
        let mut given = Given::nothing(self.0.1);
        self.into(&mut given).on_object(context, object)?;
        Ok(given)
    }
}

/// A member's name as errors write it: `backupArn` for `BackupArn`.
fn member_path(name: &str) -> String {
    let (first, rest) = name.split_at(1);
    format!("{}{rest}", first.to_ascii_lowercase())
}
