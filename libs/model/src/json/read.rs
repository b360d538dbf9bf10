//! Reading requests: serde visitors that build our types straight from the JSON text.
//!
//! The service reports three kinds of mistakes at different times, so they are kept apart:
//! - The body is not JSON: a SerializationException without a text.
//! - A member has the wrong JSON type: a SerializationException in the words of the service's Java stack, which ends
//!   the reading at once. The [`ApiError`] travels around serde in the [`Context`], so that no text has to be parsed
//!   back.
//! - An attribute value breaks a rule: the [`Context`] keeps the error and the reading goes on, because the operation
//!   must first report missing members.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::marker::PhantomData;

use serde::Deserializer;
use serde::de::{DeserializeSeed, IgnoredAny, MapAccess, SeqAccess, Visitor};

use crate::error::{ApiError, ErrorCode};
use crate::wording::{self, Wording};

mod refusal;
mod shapes;

pub(crate) use refusal::{Expected, Given, java_class};
pub(crate) use shapes::{Boolean, Double, List, MapOf, NewStructure, Structure, Text, Whole};

/// The mistakes that were found while one text is read.
#[derive(Debug, Default)]
pub(crate) struct Context {
    fatal: RefCell<Option<ApiError>>,
    value_error: RefCell<Option<Noted>>,
    /// Put before the texts of the errors that are noted while a certain part of the request is read.
    prefix: Cell<&'static str>,
    /// Whether the value that is read next is a member of a list or a map.
    nested: Cell<bool>,
}

/// The first rule that an attribute value broke.
#[derive(Debug)]
pub(crate) struct Noted {
    pub(crate) error: ApiError,
    /// Whether the value has no type. The service reports this after other broken rules.
    pub(crate) untyped: bool,
}

impl Context {
    /// Ends the reading with this error.
    pub(crate) fn fail<E: serde::de::Error>(&self, error: ApiError) -> E {
        self.refuse(error);
        E::custom("see the context")
    }

    /// Makes this error the outcome, whatever is read afterwards.
    fn refuse(&self, error: ApiError) {
        self.fatal.borrow_mut().get_or_insert(error);
    }

    /// Notes that an attribute value breaks a rule. Only the first error is kept.
    pub(crate) fn note(&self, error: ApiError) {
        self.put_back(Noted { error: self.prefixed(error), untyped: false });
    }

    /// Notes that an attribute value has no type.
    pub(crate) fn note_untyped(&self, error: ApiError) {
        self.put_back(Noted { error: self.prefixed(error), untyped: true });
    }

    fn prefixed(&self, mut error: ApiError) -> ApiError {
        if !self.prefix.get().is_empty() {
            error.message = error.message.map(|text| format!("{}{text}", self.prefix.get()));
        }
        error
    }

    /// Notes that an attribute value breaks a rule about numbers, whose texts never get the prefix.
    pub(crate) fn note_number(&self, error: ApiError) {
        self.put_back(Noted { error, untyped: false });
    }

    /// Notes an error that was taken out before, unless another one was noted since. The service reports a value
    /// without a type last, so any other error replaces it.
    pub(crate) fn put_back(&self, noted: Noted) {
        let mut kept = self.value_error.borrow_mut();
        if kept.as_ref().is_none_or(|kept| kept.untyped && !noted.untyped) {
            *kept = Some(noted);
        }
    }

    /// Sets the text that is put before the texts of errors noted from now on.
    pub(crate) fn set_prefix(&self, prefix: &'static str) {
        self.prefix.set(prefix);
    }

    /// Says whether the value that is read next is a member of a list or a map.
    pub(crate) fn set_nested(&self, nested: bool) {
        self.nested.set(nested);
    }

    /// Takes the noted error out, with the information when the service reports it.
    pub(crate) fn take(&self) -> Option<Noted> {
        self.value_error.borrow_mut().take()
    }

    /// Takes the noted error out.
    pub(crate) fn take_noted(&self) -> Option<ApiError> {
        self.take().map(|noted| noted.error)
    }
}

/// Reads one JSON object into `members`, with nothing but white space after it.
///
/// # Errors
/// A SerializationException; broken rules of attribute values stay in the context.
pub(crate) fn read_document<M: Members>(
    body: &[u8],
    context: &Context,
    members: &mut M,
) -> Result<(), ApiError> {
    read_value(body, context, Structure { members, class: Expected::Document, name: M::CLASS })
        .map(|_| ())
}

/// Reads a request whose operation takes no attribute values, or keeps the errors of those that it takes.
///
/// # Errors
/// A SerializationException.
pub(crate) fn read_request<M: Members + Default>(body: &[u8]) -> Result<M, ApiError> {
    let mut request = M::default();
    read_document(body, &Context::default(), &mut request)?;
    Ok(request)
}

/// Reads an answer of the service, for clients.
///
/// # Errors
/// A SerializationException, or the first rule that an attribute value breaks.
pub(crate) fn read_answer<M: Members + Default>(body: &[u8]) -> Result<M, ApiError> {
    let mut answer = M::default();
    let context = Context::default();
    read_document(body, &context, &mut answer)?;
    context.take_noted().map_or(Ok(answer), Err)
}

/// Reads one JSON value, with nothing but white space after it.
pub(crate) fn read_value<S: Shape>(
    body: &[u8],
    context: &Context,
    shape: S,
) -> Result<S::Output, ApiError> {
    let mut deserializer = serde_json::Deserializer::from_slice(body);
    let outcome = Seed { context, shape }
        .deserialize(&mut deserializer)
        .and_then(|output| deserializer.end().map(|()| output));
    match (context.fatal.borrow_mut().take(), outcome) {
        (Some(error), _) => Err(error),
        (None, Ok(output)) => Ok(output),
        (None, Err(_)) => Err(ApiError::without_message(ErrorCode::SerializationException)),
    }
}

/// A structure that takes the members of a JSON object one after the other.
pub(crate) trait Members {
    /// The structure's name in the service's model.
    const CLASS: &'static str = "AttributeValue";

    /// Takes the member, or ignores it when it is unknown.
    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error>;
}

/// The value of a member that is about to be read.
pub(crate) struct Member<'a, 'de, A> {
    context: &'a Context,
    map: &'a mut A,
    lifetime: PhantomData<&'de ()>,
}

impl<'a, 'de, A: MapAccess<'de>> Member<'a, 'de, A> {
    fn new(context: &'a Context, map: &'a mut A) -> Member<'a, 'de, A> {
        Member { context, map, lifetime: PhantomData }
    }

    /// Reads the value as this shape.
    pub(crate) fn read<S: Shape>(self, shape: S) -> Result<S::Output, A::Error> {
        self.context.set_nested(false);
        self.map.next_value_seed(Seed { context: self.context, shape })
    }

    /// A string; `None` for null.
    pub(crate) fn text(self) -> Result<Option<String>, A::Error> {
        self.read(Text)
    }

    /// True or false; `None` for null.
    pub(crate) fn boolean(self) -> Result<Option<bool>, A::Error> {
        self.read(Boolean)
    }

    /// A whole number, which the service calls `Integer`; a fraction is cut off.
    pub(crate) fn integer(self) -> Result<Option<i64>, A::Error> {
        self.read(Whole::<false>)
    }

    /// A whole number, which the service calls `Long`; a fraction is cut off.
    pub(crate) fn long(self) -> Result<Option<i64>, A::Error> {
        self.read(Whole::<true>)
    }

    /// Reads a structure into `members`; `false` for null.
    pub(crate) fn structure<M: Members>(self, members: &mut M) -> Result<bool, A::Error> {
        self.structure_named(M::CLASS, members)
    }

    /// Reads a structure into `members`; `false` for null. Several structures of the service's model share one
    /// [`Members`], so errors need the `name` of this one.
    pub(crate) fn structure_named<M: Members>(
        self,
        name: &'static str,
        members: &mut M,
    ) -> Result<bool, A::Error> {
        self.read(Structure { members, class: Expected::Structure, name })
    }

    /// Reads a new structure; `None` for null.
    pub(crate) fn new_structure<M: Members + Default>(self) -> Result<Option<M>, A::Error> {
        let mut members = M::default();
        Ok(self.structure(&mut members)?.then_some(members))
    }

    /// A list of structures; `None` for null.
    pub(crate) fn structures<M: Members + Default>(self) -> Result<Option<Vec<M>>, A::Error> {
        self.read(List(NewStructure::<M>::new()))
    }

    /// Skips the value, whatever it is; `false` for null.
    pub(crate) fn skip_present(self) -> Result<bool, A::Error> {
        Ok(self.map.next_value::<Option<IgnoredAny>>()?.is_some())
    }

    /// Skips the value, whatever it is.
    pub(crate) fn ignore(self) -> Result<(), A::Error> {
        self.map.next_value::<IgnoredAny>().map(|_| ())
    }

    pub(crate) fn context(&self) -> &'a Context {
        self.context
    }
}

/// A kind of value that a request can hold. A shape accepts certain JSON types and answers the others with the
/// service's error.
pub(crate) trait Shape: Sized {
    type Output;

    /// Decides the text of the error for a wrong JSON type.
    const EXPECTED: Expected;

    /// The type into which the service's Java parser reads the value; errors show it.
    fn java_type() -> String;

    /// The service's error for a value of the wrong JSON type.
    fn refusal(context: &Context, given: Given) -> ApiError {
        Self::EXPECTED.refusal(given, &Self::java_type(), context.nested.get())
    }

    /// The value of an absent member, which null means.
    fn on_null(self, context: &Context) -> Self::Output;

    fn on_text(self, context: &Context, _text: &str) -> Result<Self::Output, ApiError> {
        Err(Self::refusal(context, Given::Text))
    }

    fn on_owned_text(self, context: &Context, text: String) -> Result<Self::Output, ApiError> {
        self.on_text(context, &text)
    }

    fn on_boolean(self, context: &Context, value: bool) -> Result<Self::Output, ApiError> {
        let given = if value { Given::True } else { Given::False };
        Err(Self::refusal(context, given))
    }

    fn on_number(self, context: &Context, _value: JsonNumber) -> Result<Self::Output, ApiError> {
        Err(Self::refusal(context, Given::Number))
    }

    fn on_array<'de, A: SeqAccess<'de>>(
        self,
        context: &Context,
        mut array: A,
    ) -> Result<Self::Output, A::Error> {
        // In the current wording, only an empty list in the place of a map gets a text.
        if Self::EXPECTED == Expected::Map
            && wording::chosen() == Wording::Current
            && array.next_element::<IgnoredAny>()?.is_some()
        {
            return Err(context.fail(ApiError::without_message(ErrorCode::SerializationException)));
        }
        Err(context.fail(Self::refusal(context, Given::Array)))
    }

    fn on_object<'de, A: MapAccess<'de>>(
        self,
        context: &Context,
        _object: A,
    ) -> Result<Self::Output, A::Error> {
        Err(context.fail(Self::refusal(context, Given::Object)))
    }
}

/// A JSON number: whole if it can be.
#[derive(Clone, Copy)]
pub(crate) enum JsonNumber {
    Whole(i64),
    Other(f64),
}

/// Drives a [`Shape`] as a serde seed.
pub(crate) struct Seed<'c, S> {
    pub(crate) context: &'c Context,
    pub(crate) shape: S,
}

impl<'de, S: Shape> DeserializeSeed<'de> for Seed<'_, S> {
    type Value = S::Output;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<S::Output, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de, S: Shape> Visitor<'de> for Seed<'_, S> {
    type Value = S::Output;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a member of a request")
    }

    fn visit_unit<E: serde::de::Error>(self) -> Result<S::Output, E> {
        Ok(self.shape.on_null(self.context))
    }

    fn visit_bool<E: serde::de::Error>(self, value: bool) -> Result<S::Output, E> {
        let context = self.context;
        self.shape.on_boolean(context, value).map_err(|error| context.fail(error))
    }

    fn visit_i64<E: serde::de::Error>(self, value: i64) -> Result<S::Output, E> {
        let context = self.context;
        self.shape.on_number(context, JsonNumber::Whole(value)).map_err(|error| context.fail(error))
    }

    fn visit_u64<E: serde::de::Error>(self, value: u64) -> Result<S::Output, E> {
        self.visit_i64(i64::try_from(value).unwrap_or(i64::MAX))
    }

    fn visit_f64<E: serde::de::Error>(self, value: f64) -> Result<S::Output, E> {
        let context = self.context;
        self.shape.on_number(context, JsonNumber::Other(value)).map_err(|error| context.fail(error))
    }

    fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<S::Output, E> {
        let context = self.context;
        self.shape.on_text(context, text).map_err(|error| context.fail(error))
    }

    fn visit_string<E: serde::de::Error>(self, text: String) -> Result<S::Output, E> {
        let context = self.context;
        self.shape.on_owned_text(context, text).map_err(|error| context.fail(error))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, array: A) -> Result<S::Output, A::Error> {
        self.shape.on_array(self.context, array)
    }

    fn visit_map<A: MapAccess<'de>>(self, object: A) -> Result<S::Output, A::Error> {
        self.shape.on_object(self.context, object)
    }
}

/// A member's name, borrowed from the text where it has no escapes.
struct Name;

impl<'de> DeserializeSeed<'de> for Name {
    type Value = std::borrow::Cow<'de, str>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl<'de> Visitor<'de> for Name {
    type Value = std::borrow::Cow<'de, str>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a member's name")
    }

    fn visit_borrowed_str<E: serde::de::Error>(self, name: &'de str) -> Result<Self::Value, E> {
        Ok(std::borrow::Cow::Borrowed(name))
    }

    fn visit_str<E: serde::de::Error>(self, name: &str) -> Result<Self::Value, E> {
        Ok(std::borrow::Cow::Owned(name.to_owned()))
    }
}
