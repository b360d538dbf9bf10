//! Encodes what the caches have found. An item or page gets its native encoding at its first read, and keeps it.

use std::sync::Arc;

use bytes::Bytes;
use stator_dax_cache::{CachedItem, QueryPage, TableId};
use stator_dax_codec::memo::Memo;
use stator_dax_codec::native::{
    AnswerItem, AttributeLists as _, BatchPart, Consumed, DataRequest, Layout, ListId, Maps,
    NO_ERROR, Packer, batch_answer, item_answer, page_answer,
};
use stator_dax_codec::read::{ReadRequest, TableItems, TablePage, Target};
use stator_dax_codec::wire::{ReadCapacity, parse_item_bytes};
use stator_dax_upstream::answer::{Answer, CacheOutcome, Refusal};
use stator_dax_upstream::{Sender, Table};
use stator_kit::memory::Reservation;
use stator_model::{ApiError, Operation};

use super::NativeService;
use crate::operations::reads::{Content, FoundItems, FoundPart};

/// The layouts that packed items share. A forgotten one lives on in its items.
pub(crate) type Layouts = Memo<(TableId, ListId), Arc<Layout>, 4_096>;

/// A read, and how its client wants the answer.
pub(super) struct NativeRead<'a, 'b> {
    pub(super) sender: &'a Sender,
    pub(super) data: &'a DataRequest<'b>,
    pub(super) request: ReadRequest<'a>,
    pub(super) maps: Maps,
    pub(super) memory: &'a Reservation,
}

impl NativeService {
    /// Returns the answer, after it has given `content` the native encoding where that is missing.
    pub(super) async fn answer_read(
        &self,
        read: &NativeRead<'_, '_>,
        mut content: Content,
    ) -> Result<Bytes, Refusal> {
        read.memory.reserve(content.cost_bytes()).await?;
        if let Some(answer) = stored_answer(&read.request, &content, read.maps) {
            return Ok(answer?);
        }
        match (&mut content, &read.request.target) {
            (Content::Items(found), _) => Box::pin(self.pack(read, found)).await?,
            (Content::Page(table, page), Target::Page(asked)) => {
                let native = Box::pin(self.encode_page(read, asked, table, page)).await?;
                if native.first() != Some(&NO_ERROR) {
                    return Ok(native);
                }
                *page = QueryPage::Native(native);
            }
            (Content::Page(..), Target::Items(_)) => {
                unreachable!("only Query and Scan find a page")
            }
        }
        Ok(stored_answer(&read.request, &content, read.maps)
            .expect("it has the native encoding now")?)
    }

    /// Replaces the JSON of the found items by their native encoding, once their attribute lists are on disk.
    async fn pack(
        &self,
        read: &NativeRead<'_, '_>,
        found: &mut FoundItems,
    ) -> Result<(), ApiError> {
        let unreadable = || ApiError::internal("The answer cannot be read.");
        let mut packed = Vec::new();
        let new_lists = {
            let mut packer = Packer::new(self.lists.as_ref());
            for (asked, FoundPart { table, items, .. }) in
                read.request.parts().iter().zip(&mut found.parts)
            {
                let items = asked
                    .keys
                    .iter()
                    .zip(items)
                    .filter_map(|(key, held)| Some((key, held.as_mut()?)));
                for (key, held) in items.filter(|(_, held)| needs_packing(asked, held)) {
                    let item = held.item_json().and_then(|json| parse_item_bytes(&json).ok());
                    let bytes = item.and_then(|item| packer.pack(&table.key_schema, &item));
                    packed.push((&**table, key, held, bytes.ok_or_else(unreadable)?));
                }
            }
            packer.new_lists()
        };
        self.keep_lists(read.sender, new_lists).await?;
        for (table, key, held, (bytes, list)) in packed {
            let item = held.packed_as(&bytes, self.layout(table, list));
            self.clients.proxy.reencode(table, key, held, item);
        }
        Ok(())
    }

    fn layout(&self, table: &Table, list: ListId) -> Arc<Layout> {
        let key = (table.handle.id(), list);
        self.layouts.get(&key).unwrap_or_else(|| {
            let names = self.lists.names(list).expect("the list was kept");
            let layout = Arc::new(Layout { schema: table.key_schema.clone(), names });
            self.layouts.insert(key, Arc::clone(&layout));
            layout
        })
    }

    /// Translates a page, and stores the result. It returns an encoded error if the page cannot be read.
    async fn encode_page(
        &self,
        read: &NativeRead<'_, '_>,
        asked: &TablePage<'_>,
        table: &Table,
        page: &QueryPage,
    ) -> Result<Bytes, Refusal> {
        let schemas = [(asked.table.to_string(), table.key_schema.clone())].into();
        let shape = self.translated(read.data, &schemas).await?.shape;
        let answer = Answer::ok(page.bytes().clone(), CacheOutcome::Hit);
        let native = self.try_encode(read.sender, &shape, Maps::Definite, &answer).await?;
        if native.first() == Some(&NO_ERROR) {
            self.clients.proxy.keep_native(asked, table, page, &native);
        }
        Ok(native)
    }
}

/// Returns the answer that is made of the stored bytes; `None` if some lack the native encoding.
pub(super) fn stored_answer(
    request: &ReadRequest<'_>,
    content: &Content,
    maps: Maps,
) -> Option<Result<Bytes, ApiError>> {
    match content {
        Content::Items(found) => {
            let mut parts = request.parts().iter().zip(&found.parts);
            let lacks =
                parts.any(|(asked, part)| part.present().any(|item| needs_packing(asked, item)));
            (!lacks).then(|| items_answer(request, found, maps))
        }
        Content::Page(_, QueryPage::Native(page)) => {
            let (table, capacity) = (request.table_names().pop()?, ReadCapacity::default());
            Some(Ok(page_answer(
                page.clone(),
                Consumed { table, capacity, mode: request.capacity },
                maps,
            )))
        }
        Content::Page(_, QueryPage::Json { .. }) => None,
    }
}

/// A projection refers to no attribute list, so it works on either encoding.
fn needs_packing(asked: &TableItems<'_>, item: &CachedItem) -> bool {
    asked.projection.is_none() && matches!(item, CachedItem::Present(_)) && item.packed().is_none()
}

fn items_answer(
    request: &ReadRequest<'_>,
    found: &FoundItems,
    maps: Maps,
) -> Result<Bytes, ApiError> {
    let mut parts = request.parts().iter().zip(&found.parts).map(|(asked, part)| {
        let consumed =
            Consumed { table: &asked.table, capacity: part.consumed, mode: request.capacity };
        BatchPart {
            consumed,
            is_projected: asked.projection.is_some(),
            count: part.present().count(),
            items: part.present().map(move |item| answer_item(asked, item)),
            unprocessed: part.unprocessed(asked),
        }
    });
    if request.operation == Operation::BatchGetItem {
        return batch_answer(parts.collect(), found.json_bytes());
    }
    let mut part = parts.next().expect("GetItem has one table");
    Ok(item_answer(part.items.next().transpose()?, part.consumed, maps))
}

/// `item` must exist, and be packed if it is asked for whole.
fn answer_item<'a>(
    asked: &'a TableItems<'_>,
    item: &'a CachedItem,
) -> Result<AnswerItem<'a>, ApiError> {
    Ok(match &asked.projection {
        None => AnswerItem::Whole(item.packed().expect("the item was packed")),
        Some(projection) => {
            let attributes = item.attributes_of(projection)?.expect("the item exists");
            AnswerItem::Projected(projection.paths(), attributes)
        }
    })
}
