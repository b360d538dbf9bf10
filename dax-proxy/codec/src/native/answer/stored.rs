//! Answers of reads that are made of the caches' stored bytes.

use bytes::Bytes;
use stator_model::expression::DocumentPath;
use stator_model::{ApiError, Item};

use super::super::NO_ERROR;
use super::super::cbor::Writer;
use super::super::packed::PackedItem;
use super::Maps;
use super::items::{member, write_projected};
use crate::read::CapacityMode;
use crate::wire::ReadCapacity;

/// Room for what an answer has beside its items.
const FRAME_BYTES: usize = 128;

/// An item as a read asks for it.
pub enum AnswerItem<'a> {
    Whole(PackedItem<'a>),
    /// The item has at least the attributes that the paths begin with.
    Projected(&'a [DocumentPath], Item),
}

/// What a read has consumed at one table, and how much of that the client asks for.
#[derive(Clone, Copy)]
pub struct Consumed<'a> {
    pub table: &'a str,
    pub capacity: ReadCapacity,
    pub mode: CapacityMode,
}

/// The part of one table in the answer of a BatchGetItem.
pub struct BatchPart<'a, I> {
    pub consumed: Consumed<'a>,
    pub is_projected: bool,
    /// The number of `items`. They come one at a time, because parsed items can take thirty times their size.
    pub count: usize,
    pub items: I,
    /// Key bytes.
    pub unprocessed: Vec<&'a [u8]>,
}

/// Returns the answer of a GetItem.
pub fn item_answer(item: Option<AnswerItem<'_>>, consumed: Consumed<'_>, maps: Maps) -> Bytes {
    let size_bytes = match &item {
        Some(AnswerItem::Whole(packed)) => 1 + packed.values().len(),
        _ => FRAME_BYTES,
    };
    single(usize::from(item.is_some()), size_bytes, consumed, maps, |writer| {
        let Some(item) = item else { return };
        writer.integer(member::ITEM);
        match item {
            AnswerItem::Whole(packed) => writer.raw(packed.values()),
            AnswerItem::Projected(paths, item) => write_projected(paths, &item, writer),
        }
    })
}

/// Returns the answer of a Query or Scan. `page` is that answer with a definite map and without the capacity.
pub fn page_answer(page: Bytes, consumed: Consumed<'_>, maps: Maps) -> Bytes {
    if maps == Maps::Definite && consumed.mode == CapacityMode::None {
        return page;
    }
    // The map has at most four entries, so its header is one byte.
    let [NO_ERROR, header, entries @ ..] = page.as_ref() else {
        // Another node has sent this page. The client refuses it, too.
        return page;
    };
    single(usize::from(header & 0x1f), entries.len(), consumed, maps, |writer| writer.raw(entries))
}

/// Returns the answer of a BatchGetItem. `size_bytes` is about the size of its items.
pub fn batch_answer<'a>(
    mut parts: Vec<BatchPart<'a, impl Iterator<Item = Result<AnswerItem<'a>, ApiError>>>>,
    size_bytes: usize,
) -> Result<Bytes, ApiError> {
    let mut writer = Writer::with_capacity(size_bytes + FRAME_BYTES);
    writer.array(0);
    writer.array(2);
    writer.map(parts.len());
    for part in &mut parts {
        writer.text(part.consumed.table);
        writer.array(if part.is_projected { part.count } else { 2 * part.count });
        for item in &mut part.items {
            match item? {
                AnswerItem::Whole(packed) => writer.raw(packed.bytes),
                AnswerItem::Projected(paths, item) => write_projected(paths, &item, &mut writer),
            }
        }
    }
    let unfinished = || parts.iter().filter(|part| !part.unprocessed.is_empty());
    writer.map(unfinished().count());
    for part in unfinished() {
        writer.text(part.consumed.table);
        writer.array(part.unprocessed.len());
        part.unprocessed.iter().for_each(|key| writer.bytes(key));
    }
    let capacities: Vec<_> = parts.iter().filter_map(|part| part.consumed.compact()).collect();
    writer.array(capacities.len());
    capacities.iter().for_each(|capacity| writer.bytes(capacity));
    Ok(writer.finish().into())
}

/// Returns an answer that is one map: the `count` entries of `size_bytes` that `write` writes, and the capacity.
fn single(
    count: usize,
    size_bytes: usize,
    consumed: Consumed<'_>,
    maps: Maps,
    write: impl FnOnce(&mut Writer),
) -> Bytes {
    let capacity = consumed.compact();
    // A vector without spare space becomes `Bytes` without another allocation.
    let frame_bytes = 2 + usize::from(maps == Maps::Indefinite);
    let capacity_bytes = capacity.as_ref().map_or(0, |capacity| capacity.len() + 4);
    let mut writer = Writer::with_capacity(frame_bytes + size_bytes + capacity_bytes);
    writer.array(0);
    maps.begin(count + usize::from(capacity.is_some()), &mut writer);
    write(&mut writer);
    if let Some(capacity) = capacity {
        writer.integer(member::CONSUMED_CAPACITY);
        writer.bytes(&capacity);
    }
    maps.end(&mut writer);
    writer.finish().into()
}

impl Consumed<'_> {
    /// Returns the compact form of [`super::capacity`], if the client asks for the capacity.
    fn compact(self) -> Option<Vec<u8>> {
        if self.mode == CapacityMode::None {
            return None;
        }
        let mut writer = Writer::new();
        writer.text(self.table);
        writer.float(self.capacity.units());
        match self.mode {
            CapacityMode::Indexes => writer.float(self.capacity.units()),
            _ => writer.null(),
        }
        // No global or local index.
        writer.null();
        writer.null();
        Some(writer.finish())
    }
}
