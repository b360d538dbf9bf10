//! Reads the records of a blocked batch from the stream, for a user who looks for the failing one.

use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use stator_client::Client;

use super::plan::is_at_most;
use super::streams::{EMPTY_PAGES_MAX, IteratorType, Stream};
use super::{Blocked, Record};

/// The records from the first to the last of a batch. Those that a filter or another lane took are among them.
pub struct Excerpt {
    stream: Stream,
    last: String,
    /// `None` after the last record.
    iterator: Option<String>,
}

impl Excerpt {
    /// # Errors
    /// The call fails, for example because the records have expired.
    pub async fn open(streams: &Arc<Client>, stream_arn: &str, blocked: &Blocked) -> Result<Self> {
        let stream = Stream::new(streams, stream_arn, None);
        let first = IteratorType::At(&blocked.sequence_number);
        let iterator = stream.iterator(&blocked.shard_id, first).await;
        let iterator = Some(iterator.context("cannot read the stream")?);
        Ok(Self { stream, last: blocked.last_sequence_number().to_owned(), iterator })
    }

    /// Returns the next records, or `None` after the last.
    ///
    /// # Errors
    /// A call fails, or the shard lacks the last record.
    pub async fn next_page(&mut self) -> Result<Option<Vec<Record>>> {
        for _ in 0..EMPTY_PAGES_MAX {
            let Some(iterator) = &self.iterator else { return Ok(None) };
            let page = self.stream.records(iterator, false).await;
            let page = page.context("cannot read the stream")?;
            let mut records = page.records;
            let has_last = records.iter().any(|it| is_at_most(&self.last, &it.sequence_number));
            self.iterator = page.next_iterator.filter(|_| !has_last);
            records.retain(|record| is_at_most(&record.sequence_number, &self.last));
            if !records.is_empty() {
                return Ok(Some(records));
            }
        }
        bail!("the stream does not have the record {}", self.last)
    }
}
