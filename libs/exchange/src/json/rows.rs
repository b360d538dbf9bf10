//! The items of a JSON file, one after the other, whatever they lie in.
//!
//! A file may be a sequence of objects, a list, or an object with lists of items in it, and each may be longer than memory. So only one
//! item at a time is looked at, and this module remembers in what it lies.

use std::collections::BTreeSet;

use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Deserializer;
use stator_model::Item;

use super::explain::{broken_syntax, error_place, no_object};
use super::item::{quick_item, read_item};
use super::plain::read_plain_item;
use super::put_condition::condition;
use super::workbench::{self, Selection};
use crate::fault::{ENTRIES_MAX, Fault, FileError, ignored_members, shown};
use crate::put_condition::PutCondition;
use crate::read::{Row, RowReader};
use crate::recovery::skip_broken;
use crate::table_keys::TableKeys;
use crate::window::{LINE_BYTES_MAX, ROW_BYTES_MAX, Window};

/// The longest character in UTF-8.
const CHARACTER_BYTES_MAX: usize = 4;

pub(crate) struct JsonRows<'s> {
    window: Window<'s>,
    /// Present for JSON without types.
    plain_keys: Option<TableKeys>,
    place: Nesting,
    /// The table whose requests are read, once it is known.
    requests_for: Option<String>,
    /// Something broke off, so its closing brackets may still come.
    is_mended: bool,
    /// Where the last row begins.
    row_start: u64,
    /// In a model: the file position of its end, and then those of its unread lists of items, descending.
    model_stops: Vec<u64>,
    notice: Option<Fault>,
    /// The names of the members beside the last row's item.
    beside: Vec<String>,
    /// The first such names of all rows.
    ignored: BTreeSet<String>,
}

/// What the window's beginning lies in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Nesting {
    Top,
    /// A list that is no member of an object.
    List,
    /// An object that has lists of items. It may lie in others: `{"RequestItems":{"table":[…]}}`.
    Object {
        depth: u32,
    },
    /// A list in such an object.
    Member {
        depth: u32,
        is_read: bool,
    },
    /// A list of items in a model of NoSQL Workbench.
    Model,
}

/// A member of an object, by its value.
enum Member {
    /// A list begins behind this place.
    List { name: String, start: usize },
    /// An object with lists begins behind this place.
    Object { start: usize },
    /// Any other value ends here.
    Other { end: usize },
}

enum Broken {
    /// The parser has found an error this far behind the window's beginning.
    Syntax {
        at: usize,
        error: serde_json::Error,
    },
    /// Something else than an object, a list or a member.
    Stray,
    /// The file ends before the value.
    Cut,
    TooLong,
}

/// An item or a fault, unless there was only something around items.
type Found = Option<Result<Item, Fault>>;

impl<'s> JsonRows<'s> {
    pub(crate) fn new(window: Window<'s>, requests_for: Option<String>) -> JsonRows<'s> {
        let place = Nesting::Top;
        JsonRows {
            window,
            plain_keys: None,
            model_stops: Vec::new(),
            notice: None,
            beside: Vec::new(),
            ignored: BTreeSet::new(),
            place,
            requests_for,
            is_mended: false,
            row_start: 0,
        }
    }

    /// Reads JSON without types.
    pub(crate) fn plain(window: Window<'s>, keys: &TableKeys) -> JsonRows<'s> {
        JsonRows { plain_keys: Some(keys.clone()), ..JsonRows::new(window, None) }
    }

    pub(crate) fn with_notice(self, notice: Fault) -> Self {
        Self { notice: Some(notice), ..self }
    }

    fn step(&mut self, byte: u8) -> Result<Found, Broken> {
        match (self.place, byte) {
            (Nesting::Model, b']') => self.next_model_stop(),
            (Nesting::Model, _) => self.element(),
            (Nesting::Top, b'{') if self.plain_keys.is_some() => self.element(),
            (Nesting::Top, b'{') => match self.line_item() {
                Some(item) => Ok(Some(Ok(item))),
                None => self.object(),
            },
            (Nesting::Top, b'[') => self.enter(1, Nesting::List),
            (Nesting::Top, b']' | b'}') if self.is_mended => self.enter(1, Nesting::Top),
            (Nesting::List | Nesting::Member { .. }, b'{') => self.element(),
            (Nesting::List, b']') => self.enter(1, Nesting::Top),
            (Nesting::Member { depth, .. }, b']') => self.enter(1, Nesting::Object { depth }),
            (Nesting::Object { depth: 0 }, b'}') => self.enter(1, Nesting::Top),
            (Nesting::Object { depth }, b'}') => {
                self.enter(1, Nesting::Object { depth: depth - 1 })
            }
            (Nesting::Object { depth }, b'"') => {
                let member = self.member(0)?;
                self.enter_member(member, depth)
            }
            _ => Err(Broken::Stray),
        }
    }

    fn enter(&mut self, count: usize, place: Nesting) -> Result<Found, Broken> {
        self.window.advance(count);
        self.place = place;
        Ok(None)
    }

    /// Goes behind a member of an object with lists, or into it.
    fn enter_member(&mut self, member: Member, depth: u32) -> Result<Found, Broken> {
        match member {
            Member::Other { end } => self.enter(end, Nesting::Object { depth }),
            Member::Object { start } => {
                self.enter(start, Nesting::Object { depth: depth.saturating_add(1) })
            }
            Member::List { name, start } => {
                if name == "DataModel" && depth == 0 {
                    let (IgnoredAny, end) = self.value(start - 1)?;
                    let model = self.window.rest().get(start - 1..end).unwrap_or_default();
                    if let Some(selection) = workbench::select(model, self.requests_for.as_deref())
                    {
                        return self.enter_model(selection, start - 1, end);
                    }
                }
                // Scan and Query call their list `Items`. Any other name is that of a table.
                let is_read = name == "Items"
                    || *self.requests_for.get_or_insert_with(|| name.clone()) == name;
                self.enter(start, Nesting::Member { depth, is_read })?;
                let read = self.requests_for.as_deref().unwrap_or_default();
                Ok((!is_read).then(|| {
                    Err(Fault::new(format!(
                        "the requests for the table {} are left out, because those for {} are read",
                        shown(&name),
                        shown(read)
                    )))
                }))
            }
        }
    }

    fn enter_model(
        &mut self,
        selection: Selection,
        start: usize,
        end: usize,
    ) -> Result<Found, Broken> {
        let Selection { lists, left_out, is_by_name } = selection;
        let stops = lists.into_iter().map(|list| start + list).chain([end]).rev();
        self.model_stops = stops.map(|stop| self.window.bytes_used() + stop as u64).collect();
        self.next_model_stop()?;
        if is_by_name {
            self.notice = left_out;
            return Ok(None);
        }
        Ok(left_out.map(Err))
    }

    fn next_model_stop(&mut self) -> Result<Found, Broken> {
        let ahead = self.model_stops.pop().unwrap_or(0).saturating_sub(self.window.bytes_used());
        let place =
            if self.model_stops.is_empty() { Nesting::Object { depth: 0 } } else { Nesting::Model };
        self.enter(usize::try_from(ahead).unwrap_or(usize::MAX), place)
    }

    /// The item on the current line, if the line is one. Most files have one item a line, and this is the fastest way to read it.
    fn line_item(&mut self) -> Option<Item> {
        let line = Some(self.window.first_line()).filter(|line| line.len() < LINE_BYTES_MAX)?;
        let line = line.trim_ascii_end();
        let line = line.strip_suffix(b",").unwrap_or(line);
        // The first line of an indented object is not parsed in vain.
        let item = line.strip_suffix(b"}").and_then(|_| quick_item(line))?;
        let length = line.len();
        self.window.advance(length);
        Some(item)
    }

    /// An object that is an item, or has lists of them.
    fn object(&mut self) -> Result<Found, Broken> {
        let mut at = 1;
        loop {
            match self.byte_from(&mut at)? {
                // Its end is found once more, by the parser, which also notices a missing comma.
                b'}' => return self.element(),
                b'"' => match self.member(at)? {
                    Member::Other { end } => at = end,
                    list => return self.enter_member(list, 0),
                },
                _ => return Err(self.syntax_error()),
            }
        }
    }

    /// An object in a list.
    fn element(&mut self) -> Result<Found, Broken> {
        let (IgnoredAny, end) = self.value(0)?;
        if matches!(self.place, Nesting::Member { is_read: false, .. }) {
            self.window.advance(end);
            return Ok(None);
        }
        Ok(Some(self.take(end)))
    }

    /// Reads the item in the object that ends here.
    fn take(&mut self, end: usize) -> Result<Item, Fault> {
        let text = self.window.rest().get(..end).unwrap_or_default();
        let item = match &self.plain_keys {
            Some(keys) => read_plain_item(text, keys),
            None => read_item(text, &mut self.beside),
        };
        if item.is_ok() && self.ignored.len() <= ENTRIES_MAX {
            self.ignored.extend(self.beside.iter().take(ENTRIES_MAX + 1).cloned());
        }
        self.window.advance(end);
        item
    }

    /// Looks at the member whose name begins at `at`.
    fn member(&mut self, at: usize) -> Result<Member, Broken> {
        let (name, start, byte) = self.member_start(at)?;
        match byte {
            b'[' => return Ok(Member::List { name, start: start + 1 }),
            b'{' => {
                let mut inner = start + 1;
                // No type has a longer name and a list: `{"SS":[…]}`. So this is no attribute value, and the name is a table's.
                if self.byte_from(&mut inner)? == b'"'
                    && let (name, _, b'[') = self.member_start(inner)?
                    && name.len() > 2
                {
                    return Ok(Member::Object { start: start + 1 });
                }
            }
            _ => {}
        }
        let (IgnoredAny, end) = self.value(start)?;
        Ok(Member::Other { end })
    }

    /// The name of a member, where its value begins, and with what.
    fn member_start(&mut self, at: usize) -> Result<(String, usize, u8), Broken> {
        let (name, mut at) = self.value::<String>(at)?;
        if self.byte_from(&mut at)? != b':' {
            return Err(self.syntax_error());
        }
        at += 1;
        let byte = self.byte_from(&mut at)?;
        Ok((name, at, byte))
    }

    /// The first byte from `at` on that is neither a blank nor a comma. Moves `at` there.
    fn byte_from(&mut self, at: &mut usize) -> Result<u8, Broken> {
        loop {
            let rest = self.window.rest().get(*at..).unwrap_or_default();
            let blanks = rest.iter().take_while(|byte| b" \t\r\n,".contains(byte)).count();
            *at += blanks;
            match rest.get(blanks) {
                Some(byte) => return Ok(*byte),
                None if *at >= ROW_BYTES_MAX => return Err(Broken::TooLong),
                None if self.window.is_last() => return Err(Broken::Cut),
                None => self.window.read_more(),
            };
        }
    }

    /// Reads the value at `at`, and tells where it ends.
    fn value<T: DeserializeOwned>(&mut self, at: usize) -> Result<(T, usize), Broken> {
        loop {
            let (rest, reach) = (self.window.rest(), self.window.reach());
            let text = rest.get(..reach).unwrap_or(rest);
            let is_last = self.window.is_last() && text.len() == rest.len();
            let mut values =
                Deserializer::from_slice(text.get(at..).unwrap_or_default()).into_iter::<T>();
            let value = values.next();
            let end = at + values.byte_offset();
            match value {
                // A number could go on behind the text.
                Some(Ok(value)) if end < text.len() || is_last => return Ok((value, end)),
                // The parser calls a number invalid if the text ends in it, as behind `-` or `0.`. And a message shows a whole character.
                Some(Err(error))
                    if !error.is_eof()
                        && (is_last
                            || error_place(text, at, &error) + CHARACTER_BYTES_MAX
                                < text.len()) =>
                {
                    return Err(Broken::Syntax { at: error_place(text, at, &error), error });
                }
                _ if is_last => return Err(Broken::Cut),
                _ if text.len() == reach => return Err(Broken::TooLong),
                _ => self.window.read_more(),
            };
        }
    }

    /// What the parser says of an object in which something else than a member was found.
    fn syntax_error(&mut self) -> Broken {
        match self.value::<IgnoredAny>(0) {
            Ok(_) => Broken::Stray,
            Err(broken) => broken,
        }
    }

    /// Skips what is broken.
    fn mend(&mut self, broken: &Broken) -> Found {
        if matches!(broken, Broken::Cut) && self.window.has_failed() {
            // The file does not end here, and the error of its source comes next.
            self.window.advance(self.window.rest().len());
            return None;
        }
        let searched = self.window.rest().len().min(self.window.reach());
        let (searched, mut fault) = match broken {
            Broken::Syntax { at, error } => (*at, broken_syntax(&self.window, *at, error)),
            Broken::Stray => (0, no_object(self.window.first_line())),
            Broken::Cut => {
                (searched, Fault::new("the file ends inside the value that begins here"))
            }
            Broken::TooLong => {
                (searched, Fault::new("this does not end, or is far too long for an item"))
            }
        };
        self.window.waste(searched);
        if skip_broken(&mut self.window, self.place != Nesting::Top, &mut fault) {
            self.place = Nesting::Top;
        }
        self.is_mended = true;
        Some(Err(fault))
    }

    /// Goes to the next byte that is neither blank nor a comma nor a byte-order mark. A comma too many does no harm: lists end with one,
    /// and people cut lines out of lists.
    fn next_byte(&mut self) -> Option<u8> {
        loop {
            let rest = self.window.rest();
            let blanks = rest.iter().take_while(|byte| b" \t\r\n,".contains(byte)).count();
            let found = rest.get(blanks).copied();
            self.window.advance(blanks);
            if found == Some(0xEF) {
                self.window.fill("\u{feff}".len());
            }
            match found {
                Some(0xEF) if self.window.rest().starts_with("\u{feff}".as_bytes()) => {
                    self.window.advance("\u{feff}".len());
                }
                Some(byte) => return Some(byte),
                None if !self.window.read_more() => return None,
                None => {}
            }
        }
    }
}

impl RowReader for JsonRows<'_> {
    fn next_row(&mut self) -> Option<Row> {
        loop {
            let byte = self.next_byte()?;
            let line = self.window.line();
            self.row_start = self.window.bytes_used();
            self.beside.clear();
            let found = self.step(byte).unwrap_or_else(|broken| self.mend(&broken));
            if let Some(item) = found {
                return Some(Row { line, item });
            }
        }
    }

    fn notices(&self) -> Vec<Fault> {
        let ignored = ignored_members(self.ignored.iter().map(String::as_str));
        self.notice.iter().cloned().chain(ignored).collect()
    }

    fn take_failure(&mut self) -> Option<FileError> {
        self.window.take_failure().map(FileError::Unreadable)
    }

    fn last_text(&self) -> &[u8] {
        self.window.text_behind(self.row_start)
    }

    fn last_condition(&self) -> Result<Option<PutCondition>, Fault> {
        condition(self.last_text(), &self.beside)
    }
}

#[cfg(test)]
mod tests;
