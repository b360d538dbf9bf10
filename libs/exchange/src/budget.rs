//! The memory that one row may take.
//!
//! A parsed value can take 144 times the bytes of its text, and a compressed file can hold far
//! more. So every reader has a [`RowBudget`] for each row. It checks a text before it parses it,
//! and charges each value that it keeps. The budget has space for every valid item, so a row that
//! exceeds it is too large.

use stator_model::AttributeValue;
use stator_model::limits::ITEM_SIZE_BYTES_MAX;

use crate::fault::Fault;
use crate::json::tokens;

/// The memory for the values of one row.
pub const ROW_MEMORY_BYTES: usize = 64 << 20;

/// The memory of a value in its list, set or map. A value adds at least one byte to an item's size.
const VALUE_BYTES: usize = 144;
/// What the B-tree of a map takes beside its values. Such a map adds four more bytes to the size.
const MAP_BYTES: usize = 4 * VALUE_BYTES;
/// The charge for each byte of a long string that is yet to be parsed. Parsers and their error
/// messages copy it. An escape has at most ten characters for one byte of the item.
const STRING_COPIES: usize = VALUE_BYTES / 10;
/// The longest number without an exponent. It can be two bytes of an item, so it is charged once.
const NUMBER_BYTES_MAX: usize = 170;

const _: () = assert!(ITEM_SIZE_BYTES_MAX * (VALUE_BYTES + STRING_COPIES) <= ROW_MEMORY_BYTES);

/// A row has exceeded its budget. The text is DynamoDB's for an item of more than 400 KB.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Item size has exceeded the maximum allowed size")]
pub struct TooLarge;

/// What is left of the memory of one row. After one refusal it refuses everything.
#[derive(Clone, Copy, Debug)]
pub struct RowBudget {
    left: Result<usize, TooLarge>,
}

/// Which objects of a JSON text become maps.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// All of them.
    Plain,
    /// Those at odd depths. The others name the type of one value.
    Typed,
}

impl Default for RowBudget {
    fn default() -> Self {
        Self { left: Ok(ROW_MEMORY_BYTES) }
    }
}

impl RowBudget {
    /// Charges a value that the row keeps, with all values in it.
    ///
    /// # Errors
    /// The budget is exceeded.
    pub fn charge(&mut self, value: &AttributeValue) -> Result<(), TooLarge> {
        self.take(memory_of(value))
    }

    /// Charges one value without its text and its members, which the reader charges one by one.
    ///
    /// # Errors
    /// The budget is exceeded.
    pub fn charge_value(&mut self) -> Result<(), TooLarge> {
        self.take(VALUE_BYTES)
    }

    /// Charges what a map with members takes beside its values.
    ///
    /// # Errors
    /// The budget is exceeded.
    pub fn charge_map(&mut self) -> Result<(), TooLarge> {
        self.take(MAP_BYTES)
    }

    /// Charges the name of a member of a map.
    ///
    /// # Errors
    /// The budget is exceeded.
    pub fn charge_name(&mut self, name: &str) -> Result<(), TooLarge> {
        self.take(name.len())
    }

    /// Checks that the budget has refused nothing so far.
    ///
    /// # Errors
    /// The budget is exceeded.
    pub fn verdict(&self) -> Result<(), TooLarge> {
        self.left.map(drop)
    }

    /// Charges a name, string or number of this length that a parser is about to read.
    pub(crate) fn charge_token(&mut self, length: usize) -> Result<(), TooLarge> {
        let copies = if length <= NUMBER_BYTES_MAX { 1 } else { STRING_COPIES };
        self.take(length.saturating_mul(copies))
    }

    /// Checks that the values in `json` fit what is left, and charges nothing. It allocates
    /// nothing, and `json` need not be valid.
    pub(crate) fn check_json(&mut self, json: &[u8], dialect: Dialect) -> Result<(), TooLarge> {
        let before = self.left?;
        // Most rows are too short to be worth a scan.
        if json.len() <= before / VALUE_BYTES {
            return Ok(());
        }
        let mut depth = 0_usize;
        let mut tokens = tokens(json).peekable();
        while let Some(token) = tokens.next() {
            match token {
                b"{" | b"[" => {
                    depth += 1;
                    let is_empty = matches!(tokens.peek(), Some(&(b"}" | b"]")));
                    // The first member has no comma before it, so it is charged here.
                    if !is_empty && (dialect == Dialect::Plain || !depth.is_multiple_of(2)) {
                        self.take(VALUE_BYTES + if token == b"{" { MAP_BYTES } else { 0 })?;
                    }
                }
                b"}" | b"]" => depth = depth.saturating_sub(1),
                b":" => {}
                b"," => self.charge_value()?,
                _ => self.charge_token(token.len())?,
            }
        }
        self.left = Ok(before);
        Ok(())
    }

    fn take(&mut self, bytes: usize) -> Result<(), TooLarge> {
        self.left = self.left.and_then(|left| left.checked_sub(bytes).ok_or(TooLarge));
        self.verdict()
    }
}

impl From<TooLarge> for Fault {
    fn from(error: TooLarge) -> Fault {
        Fault::new(error.to_string())
    }
}

/// The estimated memory of a value. Parsers limit the nesting, so the recursion is bounded.
fn memory_of(value: &AttributeValue) -> usize {
    let inside = match value {
        AttributeValue::L(members) => members.iter().map(memory_of).sum(),
        AttributeValue::M(members) if !members.is_empty() => {
            let members = members.iter().map(|(name, value)| name.len() + memory_of(value));
            MAP_BYTES + members.sum::<usize>()
        }
        AttributeValue::Ss(members) => members.len() * VALUE_BYTES + value.size_bytes(),
        AttributeValue::Ns(members) => members.len() * VALUE_BYTES,
        AttributeValue::Bs(members) => members.len() * VALUE_BYTES + value.size_bytes(),
        AttributeValue::S(_) | AttributeValue::B(_) => value.size_bytes(),
        AttributeValue::M(_)
        | AttributeValue::N(_)
        | AttributeValue::Bool(_)
        | AttributeValue::Null => 0,
    };
    VALUE_BYTES + inside
}

#[cfg(test)]
mod heap;
#[cfg(test)]
mod tests;
