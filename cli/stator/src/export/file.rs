//! The file that an export writes.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Seek as _, Write as _};

use anyhow::{Context as _, Result};
use indicatif::ProgressBar;
use serde_json::value::RawValue;
use stator_exchange::export::ExportFormat;
use stator_exchange::{Columns, CsvStyle, CsvWriter, write_plain_item};
use stator_kit::task::blocking;
use stator_model::json::{item_to_json, parse_item, parse_items};
use stator_model::{Item, KeySchema};
use tempfile::tempfile;
use tokio::sync::mpsc;

use crate::config::FileFormat;
use crate::destination::{Destination, Out};

/// A file under construction.
pub(super) struct ItemFile {
    destination: Destination,
    out: BufWriter<Out>,
    format: LineFormat,
    items: u64,
}

enum LineFormat {
    Typed(ExportFormat),
    Plain,
    /// The columns are known only when all items are. Until then they wait in a file without a name.
    Csv {
        style: CsvStyle,
        columns: Columns,
        waiting: BufWriter<File>,
    },
}

/// A whole file that does not have its name yet.
pub(super) struct Finished {
    destination: Destination,
    items: u64,
}

impl ItemFile {
    pub(super) fn new(
        destination: Destination,
        format: FileFormat,
        keys: Option<&KeySchema>,
    ) -> Result<Self> {
        let csv = |style| -> Result<LineFormat> {
            let waiting = tempfile().context("cannot create a temporary file")?;
            let columns = Columns::new(
                keys.context("CSV needs dynamodb:DescribeTable; the other formats do not")?,
            );
            Ok(LineFormat::Csv { style, columns, waiting: BufWriter::new(waiting) })
        };
        let format = match format {
            FileFormat::DynamodbJson => LineFormat::Typed(ExportFormat::DynamoDbJson),
            FileFormat::Ion => LineFormat::Typed(ExportFormat::Ion),
            FileFormat::Json => LineFormat::Plain,
            FileFormat::Csv => csv(CsvStyle::Exact)?,
            FileFormat::Spreadsheet => csv(CsvStyle::Spreadsheet)?,
        };
        let out = BufWriter::with_capacity(1 << 20, destination.writer(destination.is_named_gz())?);
        Ok(Self { destination, out, format, items: 0 })
    }

    /// Writes pages of items, each a JSON array, until there are no more.
    pub(super) fn write(
        mut self,
        mut pages: mpsc::Receiver<Box<RawValue>>,
        bar: &ProgressBar,
    ) -> Result<Finished> {
        let mut line = Vec::new();
        while let Some(page) = blocking::recv(&mut pages) {
            let items = parse_items(page.get().as_bytes())
                .map_err(|error| anyhow::anyhow!(error.message.unwrap_or_default()))
                .context("the service sent an invalid item")?;
            for item in &items {
                line.clear();
                self.write_item(item, &mut line)?;
            }
            let count = u64::try_from(items.len()).unwrap_or(u64::MAX);
            self.items += count;
            bar.inc(count);
        }
        self.finish()
    }

    fn write_item(&mut self, item: &Item, line: &mut Vec<u8>) -> Result<()> {
        match &mut self.format {
            LineFormat::Typed(format) => format.write_item(item, line),
            LineFormat::Plain => {
                write_plain_item(item, line);
                line.push(b'\n');
            }
            LineFormat::Csv { columns, waiting, .. } => {
                columns.add(item);
                line.extend_from_slice(&item_to_json(item));
                line.push(b'\n');
                waiting.write_all(line)?;
                return Ok(());
            }
        }
        Ok(self.out.write_all(line)?)
    }

    fn finish(self) -> Result<Finished> {
        let Self { destination, mut out, format, items } = self;
        if let LineFormat::Csv { style, columns, waiting } = format {
            let mut waiting = waiting.into_inner().map_err(io::IntoInnerError::into_error)?;
            waiting.rewind()?;
            let mut csv = CsvWriter::new(&mut out, columns.into_names(), style)?;
            for line in BufReader::new(waiting).split(b'\n') {
                let item = parse_item(&line?);
                csv.write(
                    &item.map_err(|error| anyhow::anyhow!(error.message.unwrap_or_default()))?,
                )?;
            }
            csv.finish()?;
        }
        out.into_inner().map_err(io::IntoInnerError::into_error)?.finish()?;
        Ok(Finished { destination, items })
    }
}

impl Finished {
    /// Gives the file its name. Returns the number of its items.
    pub(super) fn publish(self) -> Result<u64> {
        self.destination.publish()?;
        Ok(self.items)
    }
}
