//! The nesting of a column, and how its values are assembled from the levels of its leaves.
//!
//! Source: the Parquet format, "Nested Encoding" and the backward-compatibility rules of "Logical Types".

use std::collections::BTreeMap;
use std::ops::Range;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use parquet::basic::{ConvertedType, LogicalType, Repetition};
use parquet::schema::types::Type;
use stator_exchange::{ROW_BYTES_MAX, RowBudget, TooLarge};
use stator_model::AttributeValue;
use stator_model::limits::NESTING_LEVELS_MAX;

use super::ReadOptions;
use super::hint::{Declared, Hint};
use super::leaf::{Leaf, Physical};
use super::meaning::Meaning;

/// A field of the schema.
pub(super) struct Shape {
    /// The positions of the leaf columns in it. There is at least one.
    pub(super) leaves: Range<usize>,
    kind: Kind,
}

enum Kind {
    Leaf,
    /// It is null below this definition level.
    Optional(i16, Box<Shape>),
    Struct(Vec<(String, Shape)>),
    List(Levels, Box<Shape>),
    Map(Levels, Box<[Shape; 2]>),
}

/// What lies on the path from the root to a field, the field included.
#[derive(Clone, Copy, Default)]
struct Levels {
    /// The optional and repeated fields.
    definition: i16,
    /// The repeated fields.
    repetition: i16,
    /// The lists and maps of the attribute.
    nesting: usize,
}

/// Makes the shapes of a file's columns, which must come in their order.
#[derive(Default)]
pub(super) struct Planner {
    /// One for each leaf so far.
    pub(super) meanings: Vec<Meaning>,
    pub(super) notices: Vec<String>,
    column: String,
}

/// Takes the values of one row from the leaves.
pub(super) struct Assembler<'a> {
    pub(super) leaves: &'a mut [Leaf],
    pub(super) meanings: &'a [Meaning],
    pub(super) options: &'a ReadOptions,
    /// The first value that no attribute can hold. Assembly goes on, so that the leaves stay in step.
    pub(super) refusal: Option<anyhow::Error>,
    pub(super) budget: RowBudget,
}

impl Shape {
    /// Returns the position of the leaf, if the field is not nested.
    pub(super) fn scalar(&self) -> Option<usize> {
        match &self.kind {
            Kind::Leaf => Some(self.leaves.start),
            Kind::Optional(_, inner) => inner.scalar(),
            Kind::Struct(_) | Kind::List(..) | Kind::Map(..) => None,
        }
    }
}

impl Levels {
    fn optional(self) -> Self {
        Self { definition: self.definition + 1, ..self }
    }

    fn repeated(self) -> Self {
        Self { repetition: self.repetition + 1, ..self.optional().nested() }
    }

    fn nested(self) -> Self {
        Self { nesting: self.nesting + 1, ..self }
    }
}

impl Planner {
    /// Returns the shape of the next top-level column.
    pub(super) fn column(&mut self, column: &Type, hint: Hint<'_>) -> Result<Shape> {
        column.name().clone_into(&mut self.column);
        self.field(column, Levels::default(), hint)
            .map_err(|why| anyhow!("the column {:?} {why}", column.name()))
    }

    fn field(&mut self, field: &Type, levels: Levels, hint: Hint<'_>) -> Result<Shape> {
        let start = self.meanings.len();
        let kind = match repetition(field) {
            Repetition::REQUIRED => return self.content(field, levels, hint),
            Repetition::OPTIONAL => {
                let levels = levels.optional();
                Kind::Optional(levels.definition, self.content(field, levels, hint)?.into())
            }
            Repetition::REPEATED => {
                let levels = levels.repeated();
                Kind::List(levels, self.content(field, levels, hint.element())?.into())
            }
        };
        Ok(Shape { leaves: start..self.meanings.len(), kind })
    }

    /// Returns the shape of a field without its own repetition.
    fn content(&mut self, field: &Type, levels: Levels, hint: Hint<'_>) -> Result<Shape> {
        ensure!(levels.nesting < NESTING_LEVELS_MAX, "has more than {NESTING_LEVELS_MAX} levels");
        let start = self.meanings.len();
        let kind = if field.is_primitive() {
            let (meaning, unknown) = Meaning::of(field, hint.declared())?;
            self.meanings.push(meaning);
            self.notices.extend(unknown.map(|name| {
                format!(
                    "the column {:?} has the type {name}, and is imported as it is stored",
                    self.column
                )
            }));
            Kind::Leaf
        } else {
            self.group(field, levels, hint)?
        };
        ensure!(self.meanings.len() > start, "has a group without fields");
        Ok(Shape { leaves: start..self.meanings.len(), kind })
    }

    fn group(&mut self, group: &Type, levels: Levels, hint: Hint<'_>) -> Result<Kind> {
        let about = group.get_basic_info();
        ensure!(
            hint.declared() != Some(Declared::Variant)
                && !matches!(about.logical_type_ref(), Some(LogicalType::Variant(_))),
            "has the type VARIANT: cast it to JSON"
        );
        let is_map = match (about.converted_type(), about.logical_type_ref()) {
            (ConvertedType::LIST, _) => false,
            (ConvertedType::MAP | ConvertedType::MAP_KEY_VALUE, _) => true,
            (ConvertedType::NONE, None) => {
                let members = group.get_fields().iter().map(|it| {
                    let shape = self.field(it, levels.nested(), hint.member(it.name()))?;
                    Ok((it.name().to_owned(), shape))
                });
                return members.collect::<Result<_>>().map(Kind::Struct);
            }
            _ => bail!("has an unknown type: cast it to text or JSON"),
        };
        let repeated = match group.get_fields() {
            [only] if repetition(only) == Repetition::REPEATED => only,
            _ => bail!("has a list or map without a repeated field"),
        };
        let fields = if repeated.is_group() { repeated.get_fields() } else { &[] };
        let levels = levels.repeated();
        let is_element = repeated.name() == "array"
            || repeated.name().strip_suffix("_tuple") == Some(group.name());
        let element = match fields {
            [key, value] if is_map => {
                let [of_key, of_value] = hint.entry();
                let pair = [self.field(key, levels, of_key)?, self.field(value, levels, of_value)?];
                return Ok(Kind::Map(levels, pair.into()));
            }
            [only] if is_map || (!is_element && repetition(only) != Repetition::REPEATED) => {
                self.field(only, levels, hint.element())?
            }
            // In the lists of older writers, the repeated field is the element itself.
            _ => self.content(repeated, levels, hint.element())?,
        };
        Ok(Kind::List(levels, element.into()))
    }
}

impl Assembler<'_> {
    /// Takes the next value of a field.
    ///
    /// # Errors
    /// The levels contradict each other, or the row is [`TooLarge`]. The leaves then stand inside
    /// the row.
    pub(super) fn value(&mut self, shape: &Shape) -> Result<AttributeValue> {
        let converted = match &shape.kind {
            Kind::Leaf => {
                let stored = self.first(shape)?.take()?.context("a required value is missing")?;
                let meaning =
                    self.meanings.get(shape.leaves.start).context("a column is missing")?;
                ensure!(
                    !matches!(&stored, Physical::Bytes(it) if it.len() > ROW_BYTES_MAX),
                    TooLarge
                );
                let value = meaning.value(&stored, self.options, &mut self.budget);
                self.budget.charge(value.as_ref().unwrap_or(&AttributeValue::Null))?;
                value
            }
            Kind::Optional(defined, inner) => {
                return if self.skip_absent(shape, *defined)? {
                    self.budget.charge_value()?;
                    Ok(AttributeValue::Null)
                } else {
                    self.value(inner)
                };
            }
            Kind::Struct(members) => {
                let members = members.iter().map(|(name, it)| {
                    self.budget.charge_name(name)?;
                    Ok((AttributeValue::string(name), self.value(it)?))
                });
                let members = members.collect::<Result<_>>()?;
                self.map(members)?
            }
            Kind::List(levels, element) => {
                self.budget.charge_value()?;
                Ok(AttributeValue::L(self.repeat(shape, *levels, |this| this.value(element))?))
            }
            Kind::Map(levels, pair) => {
                let [key, value] = &**pair;
                let entry = |this: &mut Self| Ok((this.key(key)?, this.value(value)?));
                let entries = self.repeat(shape, *levels, entry)?;
                self.map(entries)?
            }
        };
        Ok(converted.unwrap_or_else(|error| {
            self.refusal.get_or_insert(error);
            AttributeValue::Null
        }))
    }

    /// Takes the next key of a map. It becomes a name, so it is not charged as a value.
    fn key(&mut self, shape: &Shape) -> Result<AttributeValue> {
        let before = self.budget;
        let key = self.value(shape)?;
        let name = match key {
            AttributeValue::S(name) => name,
            AttributeValue::N(number) => number.to_string(),
            other => return Ok(other),
        };
        self.budget = before;
        self.budget.charge_name(&name)?;
        Ok(AttributeValue::S(name))
    }

    /// Makes a map of entries that are charged already. The inner error concerns only this value.
    fn map(
        &mut self,
        entries: Vec<(AttributeValue, AttributeValue)>,
    ) -> Result<Result<AttributeValue>, TooLarge> {
        self.budget.charge_value()?;
        if !entries.is_empty() {
            self.budget.charge_map()?;
        }
        Ok(map(entries))
    }

    /// Whether the next value of a field is NULL.
    pub(super) fn is_null(&mut self, shape: &Shape) -> Result<bool> {
        let definition = self.first(shape)?.definition()?;
        Ok(matches!(shape.kind, Kind::Optional(defined, _) if definition < defined))
    }

    fn repeat<T>(
        &mut self,
        shape: &Shape,
        levels: Levels,
        take: impl Fn(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut all = Vec::new();
        let mut has_more = !self.skip_absent(shape, levels.definition)?;
        while has_more {
            all.push(take(self)?);
            has_more = self.first(shape)?.repetition()? == levels.repetition;
        }
        Ok(all)
    }

    /// Returns whether the field is null or empty. If so, it skips the one entry that each of its leaves has for it.
    fn skip_absent(&mut self, shape: &Shape, defined: i16) -> Result<bool> {
        let is_absent = self.first(shape)?.definition()? < defined;
        if is_absent {
            for leaf in self.leaves.get_mut(shape.leaves.clone()).into_iter().flatten() {
                ensure!(leaf.take()?.is_none(), "its columns disagree on which values are null");
            }
        }
        Ok(is_absent)
    }

    fn first(&mut self, shape: &Shape) -> Result<&mut Leaf> {
        self.leaves.get_mut(shape.leaves.start).context("a column is missing")
    }
}

fn repetition(field: &Type) -> Repetition {
    let about = field.get_basic_info();
    if about.has_repetition() { about.repetition() } else { Repetition::REQUIRED }
}

fn map(entries: Vec<(AttributeValue, AttributeValue)>) -> Result<AttributeValue> {
    let mut members = BTreeMap::new();
    for (key, value) in entries {
        let AttributeValue::S(name) = key else {
            bail!("the keys of a map must be strings or numbers");
        };
        ensure!(members.insert(name, value).is_none(), "a map has a key twice");
    }
    Ok(AttributeValue::M(members))
}
