//! Prints items that arrive page by page, up to a limit.

use anyhow::{Result, bail};
use stator_model::{Item, KeyAttribute, item_size_bytes};

use super::shown;
use crate::config::ItemOutput;
use crate::output::{counted, print, say, terminal_width};

const TABLE_ITEMS_DEFAULT: u64 = 100;
/// A table is printed when all its items are known. JSON is printed page by page, and has no such limit.
const TABLE_BYTES_MAX: usize = 64 << 20;

pub(super) struct Listing {
    output: ItemOutput,
    left: u64,
    has_more: bool,
    kept: Vec<Item>,
    kept_bytes: usize,
}

impl Listing {
    pub(super) fn new(output: ItemOutput, limit: Option<u64>) -> Self {
        let default = if output == ItemOutput::Table { TABLE_ITEMS_DEFAULT } else { u64::MAX };
        Self {
            output,
            left: limit.unwrap_or(default),
            has_more: false,
            kept: Vec::new(),
            kept_bytes: 0,
        }
    }

    /// How many more items to read. A table needs an extra one to tell whether there are more.
    pub(super) fn wanted(&self) -> u64 {
        self.left.saturating_add(u64::from(self.output == ItemOutput::Table && !self.has_more))
    }

    pub(super) async fn add(&mut self, mut items: Vec<Item>) -> Result<()> {
        self.has_more |= items.len() as u64 > self.left;
        items.truncate(usize::try_from(self.left).unwrap_or(usize::MAX));
        self.left -= items.len() as u64;
        if self.output != ItemOutput::Table {
            let lines: String = items.iter().map(|item| shown::line(item, self.output)).collect();
            return print(&lines).await;
        }
        self.kept_bytes += items.iter().map(item_size_bytes).sum::<usize>();
        if self.kept_bytes > TABLE_BYTES_MAX {
            bail!("these items are too large for table output: lower --limit, or use -o json");
        }
        self.kept.append(&mut items);
        Ok(())
    }

    /// `keys` are the first columns of a table.
    pub(super) async fn finish(self, keys: &[KeyAttribute]) -> Result<()> {
        if self.output != ItemOutput::Table {
            return Ok(());
        }
        let (text, hidden) = shown::table(&self.kept, keys, terminal_width());
        print(&text).await?;
        let mut summary = counted(self.kept.len(), "item");
        if self.has_more {
            summary.push_str(", and there are more: raise --limit, or use -o json");
        }
        if hidden > 0 {
            summary += &format!("; -o json shows {}", counted(hidden, "more attribute"));
        }
        say(&summary);
        Ok(())
    }
}
