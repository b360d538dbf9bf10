//! Reads the rows of a file as items, whichever program has written it (ADR 0080).
//!
//! `plan` decides what each column means, from Parquet's types and the writer's `hint`. `shape` then assembles each row from the `leaf`
//! columns. A type that no rule knows is refused or reported, and never stored as if it were its physical type.

mod hint;
mod leaf;
mod meaning;
mod pages;
mod panics;
mod plan;
mod shape;
mod time;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use parquet::file::reader::{ChunkReader, FileReader, SerializedFileReader};
use stator_exchange::{RowBudget, TooLarge, parse_plain_value, parse_typed_item};
use stator_model::{AttributeValue, Item, ScalarType};

use self::leaf::Leaf;
use self::meaning::{Meaning, number};
use self::plan::{Column, Plan};
use self::shape::Assembler;
use self::time::Clock;
pub use self::time::Spelling;
use crate::cell::Cell;
use crate::schema::{ColumnType, REST};

/// The first and the last bytes of every Parquet file.
pub const MAGIC: [u8; 4] = *b"PAR1";
const DAMAGED: &str = "the file is damaged";

/// The user's choices for the conversion.
#[derive(Clone, Debug, Default)]
pub struct ReadOptions {
    /// The types of attributes whose columns have strings or times. Names that a file lacks are ignored.
    pub types: Vec<(String, stator_exchange::ColumnType)>,
    /// The key attributes of the table and its indexes. Their columns are never left out, and numbers and strings get their type.
    pub keys: Vec<(String, ScalarType)>,
    /// How timestamps are written.
    pub spelling: Spelling,
    /// Whether NaN counts as NULL. Otherwise it makes its row bad.
    pub nan_as_null: bool,
}

/// A key attribute whose column has timestamps or times of day.
#[derive(Debug)]
pub struct TimeKey {
    /// The name of the attribute.
    pub attribute: String,
    /// The decimal places of the column's unit.
    pub places: usize,
    /// The most decimal places that a value has without its trailing zeros.
    pub needed: usize,
    /// Whether the times are in UTC. Otherwise they are local times or times of day.
    pub is_utc: bool,
}

/// The rows of a file. The outer error ends the file, and the inner one concerns one row.
pub struct Rows {
    /// The number of rows that the footer states.
    pub count: u64,
    file: Box<dyn FileReader>,
    plan: Plan,
    options: ReadOptions,
    /// The row groups that have not been opened.
    groups: std::ops::Range<usize>,
    leaves: Vec<Leaf>,
    /// The numbers of the rows of the open row group that have not been taken, from one.
    in_group: std::ops::Range<usize>,
}

impl Rows {
    /// Reads the footer, and the columns whose meaning depends on their values.
    ///
    /// # Errors
    /// The file is no whole Parquet file, or has something that cannot become items.
    pub fn open(file: impl ChunkReader + 'static, options: &ReadOptions) -> Result<Self> {
        let end = file.len().checked_sub(4).and_then(|at| file.get_bytes(at, 4).ok());
        match end.as_deref() {
            Some(b"PARE") => bail!("the Parquet file is encrypted"),
            Some(end) if end == MAGIC => {}
            _ => bail!("this is not a Parquet file, or its end is missing"),
        }
        let file = SerializedFileReader::new(file).context(
            "the footer of this Parquet file is invalid; if another program reads the file, save it again there",
        )?;
        // Some writers leave the total of the footer at 0.
        let counts = file.metadata().row_groups().iter().map(|it| it.num_rows().unsigned_abs());
        Ok(Self {
            count: counts.fold(0, u64::saturating_add),
            plan: Plan::of(&file, options)?,
            options: options.clone(),
            groups: 0..file.num_row_groups(),
            file: Box::new(file),
            leaves: Vec::new(),
            in_group: 0..0,
        })
    }

    /// Returns what the user should know about the conversion.
    pub fn notices(&self) -> &[String] {
        &self.plan.notices
    }

    /// Returns the attributes that the rows can have.
    pub fn attributes(&self) -> impl Iterator<Item = &str> {
        let index = self.plan.index.iter().map(|index| index.name.as_str());
        self.plan.columns.iter().map(|column| column.attribute.as_str()).chain(index)
    }

    /// Returns the columns that a pandas frame had and the file lacks, as when its folders stand for them.
    pub fn missing_columns(&self) -> &[String] {
        &self.plan.missing_columns
    }

    /// Returns the key attributes whose strings are times. It reads their columns.
    ///
    /// # Errors
    /// Such a column is damaged.
    pub fn time_keys(&self) -> Result<Vec<TimeKey>> {
        let mut found = Vec::new();
        for column in &self.plan.columns {
            let is_key = self.options.keys.iter().any(|(name, _)| *name == column.attribute);
            let Some(Meaning::Time(time)) = self.plan.meaning(column) else { continue };
            if !is_key || !time.has_fraction() {
                continue;
            }
            let mut needed = 0;
            plan::all_values(&*self.file, column.shape.leaves.start, |value| {
                needed = needed.max(time.needed_places(&value));
                true
            })?;
            let (attribute, places) = (column.attribute.clone(), time.digits as usize);
            let is_utc = matches!(time.clock, Clock::Utc | Clock::Int96);
            found.push(TimeKey { attribute, places, needed, is_utc });
        }
        Ok(found)
    }

    /// Returns the number of the next row in its row group, which it opens if necessary. `None` at
    /// the end of the file.
    fn next_number(&mut self) -> Result<Option<usize>> {
        while self.in_group.is_empty() {
            let Some(at) = self.groups.next() else { return Ok(None) };
            let group = self.file.get_row_group(at)?;
            let positions = 0..self.plan.meanings.len();
            self.leaves = positions.map(|at| Leaf::open(&*group, at)).collect::<Result<_>>()?;
            self.in_group = 1..usize::try_from(group.metadata().num_rows())? + 1;
        }
        Ok(self.in_group.next())
    }

    /// Takes the next row from the leaves.
    ///
    /// # Errors
    /// The file is damaged, or the row is [`TooLarge`].
    fn assemble(&mut self) -> Result<Result<Item>> {
        let mut assembler = Assembler {
            leaves: &mut self.leaves,
            meanings: &self.plan.meanings,
            options: &self.options,
            refusal: None,
            budget: RowBudget::default(),
        };
        let mut values = Vec::with_capacity(self.plan.columns.len());
        for column in &self.plan.columns {
            let is_null = assembler.is_null(&column.shape).with_context(|| column.place())?;
            let value = assembler.value(&column.shape).with_context(|| column.place())?;
            let value = match (assembler.refusal.take(), value) {
                (Some(refusal), _) => Err(refusal),
                (None, AttributeValue::N(number)) if column.is_numeral => {
                    Ok(AttributeValue::S(number.to_string()))
                }
                (None, value) => Ok(value),
            };
            // The JSON text `null` is a value, and a NaN that counts as NULL is none.
            let is_nan = matches!(
                (&value, self.plan.meaning(column)),
                (Ok(AttributeValue::Null), Some(Meaning::Stored | Meaning::Float16))
            );
            if !is_null && !is_nan {
                values.push((column, value));
            }
        }
        Ok(item(&self.plan, values))
    }

    /// Checks that all leaves stand behind the row with this number. If the row `was_left`, they
    /// skip its rest first.
    fn end_row(&mut self, number: usize, was_left: bool) -> Result<()> {
        let end = |leaf: &mut Leaf| {
            while !leaf.is_behind(number)? {
                ensure!(was_left, "its columns disagree on the length of a list");
                leaf.take()?;
            }
            Ok(())
        };
        for column in &self.plan.columns {
            let mut leaves = self.leaves.get_mut(column.shape.leaves.clone()).into_iter().flatten();
            leaves.try_for_each(end).with_context(|| column.place())?;
        }
        Ok(())
    }

    fn row(&mut self) -> Result<Option<Result<Item>>> {
        let Some(row) = self.next_number()? else { return Ok(None) };
        let assembled = self.assemble();
        let is_too_large = assembled.as_ref().is_err_and(anyhow::Error::is::<TooLarge>);
        let mut item = if is_too_large { Err(TooLarge.into()) } else { assembled? };
        self.end_row(row, is_too_large)?;
        if let Some(index) = &mut self.plan.index {
            let label = number(&index.advance().to_string())?;
            item.iter_mut().for_each(|item| drop(item.insert(index.name.clone(), label.clone())));
        }
        Ok(Some(item))
    }
}

impl Iterator for Rows {
    type Item = Result<Result<Item>>;

    fn next(&mut self) -> Option<Self::Item> {
        let row = self.row().context(DAMAGED);
        if row.is_err() {
            self.groups = 0..0;
            self.in_group = 0..0;
        }
        row.transpose()
    }
}

fn item(plan: &Plan, values: Vec<(&Column, Result<AttributeValue>)>) -> Result<Item> {
    let mut item = match values.iter().find(|(column, _)| column.name == REST) {
        None => Item::new(),
        Some((_, Ok(AttributeValue::S(json)))) => match parse_typed_item(json.as_bytes()) {
            Err(fault) if fault == TooLarge.into() => bail!(TooLarge),
            parsed => parsed.map_err(|_| anyhow!("the column {REST} is not DynamoDB JSON"))?,
        },
        Some(_) => bail!("the column {REST} is not text"),
    };
    for (column, value) in values.into_iter().filter(|(column, _)| column.name != REST) {
        let Column { name, attribute, .. } = column;
        match item.get(attribute) {
            Some(exact) => ensure!(
                agrees(plan.meaning(column), value.ok().as_ref(), exact),
                "the column {name:?} and {REST} have different values for it: remove one"
            ),
            None => {
                item.insert(attribute.clone(), value.with_context(|| column.place())?);
            }
        }
    }
    Ok(item)
}

/// Whether a column has what an export writes there for `exact`. If not, somebody has edited one of the two.
fn agrees(
    meaning: Option<Meaning>,
    value: Option<&AttributeValue>,
    exact: &AttributeValue,
) -> bool {
    let cell = |value, kind| Cell::of(value, kind).map(|(cell, _)| cell);
    let Some(value) = value else {
        // JSON has a list for a set, so a set at the deepest level makes it too deep.
        if let (Some(Meaning::Json), Some(Cell::Bytes(json))) =
            (meaning, cell(exact, ColumnType::Json))
        {
            return str::from_utf8(&json).is_ok_and(|json| parse_plain_value(json).is_err());
        }
        // The nearest double may be beyond the range of numbers.
        return matches!(cell(exact, ColumnType::Double), Some(Cell::Double(it)) if number(&format!("{it:e}")).is_err());
    };
    let is_written_as = |kind| cell(exact, kind).is_some_and(|it| Some(it) == cell(value, kind));
    match (meaning, value) {
        (Some(Meaning::Decimal { scale }), _) => {
            is_written_as(ColumnType::Decimal(scale.try_into().unwrap_or(0)))
        }
        // Some writers turn a column of integers into one of doubles.
        (Some(Meaning::Stored), AttributeValue::N(number)) => {
            is_written_as(ColumnType::Double)
                || (number.exponent() >= 0 && is_written_as(ColumnType::Integer))
        }
        // Some turn a column of JSON into one of strings.
        (_, AttributeValue::S(text))
            if cell(exact, ColumnType::Json) == Some(Cell::Bytes(text.clone().into())) =>
        {
            true
        }
        _ => is_written_as(ColumnType::Json),
    }
}
