//! The pages of a leaf column, with their repetition levels taken out.
//!
//! The crate's reader decodes whole rows, and a few bytes can hold a list of millions of values.
//! Without repetition levels it takes each entry for a row, so it decodes only as many entries as
//! it is asked for. The levels are decoded here.
//!
//! Source: the Parquet format, "Data Pages" and "Run Length Encoding / Bit-Packing Hybrid".

use std::sync::mpsc::SyncSender;

use parquet::basic::Encoding;
use parquet::column::page::{Page, PageMetadata, PageReader};
use parquet::errors::ParquetError;

/// The pages of a column, as if it were in no list.
pub(super) struct FlatPages {
    pub(super) pages: Box<dyn PageReader>,
    /// The bits of a repetition level. 0 if the column is in no list.
    pub(super) width: usize,
    /// Gets the repetition levels of each page that has some.
    pub(super) repetitions: SyncSender<Repetitions>,
}

/// The repetition levels of one page. They end early if the page is damaged.
#[derive(Default)]
pub(super) struct Repetitions {
    bytes: Vec<u8>,
    /// The bits of a level, at most 8.
    width: usize,
    /// The levels of the page that have not been taken.
    in_page: u32,
    /// The levels of the current run that have not been taken.
    in_run: usize,
    /// The position of the next level, in bits.
    bit: usize,
    /// The bits from one level of the run to the next. 0 in a run of equal levels.
    step: usize,
    /// The position of the next run's header.
    next_run: usize,
}

impl FlatPages {
    fn without_levels(&self, mut page: Page) -> Result<Page, ParquetError> {
        if self.width > 0 && page.is_data_page() {
            let levels = Repetitions::take_from(&mut page, self.width);
            let sent = levels.and_then(|levels| self.repetitions.try_send(levels).ok());
            sent.ok_or_else(|| ParquetError::General("invalid repetition levels".to_owned()))?;
        }
        Ok(page)
    }
}

impl Iterator for FlatPages {
    type Item = Result<Page, ParquetError>;

    /// Skips empty pages. pyarrow can write them, and the crate takes one for the column's end.
    fn next(&mut self) -> Option<Self::Item> {
        let is_empty = |page: &Page| page.is_data_page() && page.num_values() == 0;
        let page = self.pages.find(|page| !page.as_ref().is_ok_and(is_empty))?;
        Some(page.and_then(|page| self.without_levels(page)))
    }
}

impl PageReader for FlatPages {
    fn get_next_page(&mut self) -> Result<Option<Page>, ParquetError> {
        self.next().transpose()
    }

    fn peek_next_page(&mut self) -> Result<Option<PageMetadata>, ParquetError> {
        Err(ParquetError::NYI("only a reader that skips rows peeks".to_owned()))
    }

    fn skip_next_page(&mut self) -> Result<(), ParquetError> {
        self.get_next_page().map(drop)
    }
}

impl Repetitions {
    /// Removes the levels from the beginning of a data page. `None` if the page is too short.
    fn take_from(page: &mut Page, width: usize) -> Option<Self> {
        let mut levels = Self { width, in_page: page.num_values(), ..Self::default() };
        let (data, start, length) = match page {
            Page::DataPageV2 { buf, rep_levels_byte_len, .. } => {
                (buf, 0, usize::try_from(std::mem::take(rep_levels_byte_len)).ok()?)
            }
            Page::DataPage { buf, rep_level_encoding: Encoding::RLE, .. } => {
                let length = u32::from_le_bytes(*buf.first_chunk()?);
                (buf, size_of::<u32>(), usize::try_from(length).ok()?)
            }
            // The crate reads this encoding as one bit-packed run without a header.
            #[expect(deprecated, reason = "old files have it")]
            Page::DataPage { buf, rep_level_encoding: Encoding::BIT_PACKED, .. } => {
                levels.in_run = usize::try_from(levels.in_page).ok()?;
                levels.step = width;
                (buf, 0, levels.in_run.checked_mul(width)?.div_ceil(8))
            }
            Page::DataPage { .. } | Page::DictionaryPage { .. } => return None,
        };
        levels.bytes = data.get(start..)?.get(..length)?.to_vec();
        *data = data.slice(start + length..);
        Some(levels)
    }

    /// Whether all levels of the page have been taken.
    pub(super) fn is_used_up(&self) -> bool {
        self.in_page == 0
    }

    fn begin_run(&mut self) -> Option<()> {
        // The header is a varint of up to 32 bits. Its lowest bit tells the kind of the run.
        let rest = self.bytes.get(self.next_run..)?;
        let length = 1 + rest.iter().take(5).position(|byte| byte & 0x80 == 0)?;
        let digits = rest.iter().take(length).rev();
        let header = digits.fold(0_usize, |high, byte| high << 7 | usize::from(byte & 0x7F));
        let start = self.next_run + length;
        self.bit = start * 8;
        if header & 1 == 0 {
            self.in_run = header >> 1;
            self.step = 0;
            self.next_run = start + 1;
        } else {
            let groups = header >> 1;
            self.in_run = groups.checked_mul(8)?;
            self.step = self.width;
            self.next_run = start.checked_add(groups * self.width)?;
        }
        Some(())
    }
}

impl Iterator for Repetitions {
    type Item = i16;

    fn next(&mut self) -> Option<i16> {
        self.in_page = self.in_page.checked_sub(1)?;
        while self.in_run == 0 {
            self.begin_run()?;
        }
        let low = *self.bytes.get(self.bit / 8)?;
        let high = self.bytes.get(self.bit / 8 + 1).copied().unwrap_or(0);
        let level = (u16::from_le_bytes([low, high]) >> (self.bit % 8)) & ((1 << self.width) - 1);
        self.in_run -= 1;
        self.bit += self.step;
        Some(level.cast_signed())
    }
}
