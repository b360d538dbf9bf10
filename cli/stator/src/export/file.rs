//! A file with a line for each item.

use std::io::{BufWriter, IntoInnerError, Write as _};

use anyhow::{Context as _, Result, bail};
use stator_exchange::export::ExportFormat;
use stator_exchange::{Columns, CsvStyle, CsvWriter, write_plain_item};
use stator_model::{Item, KeySchema};

use super::spool::Spool;
use crate::config::FileFormat;
use crate::destination::{Destination, Out};

/// A file under construction.
pub(super) struct ItemFile {
    destination: Destination,
    out: BufWriter<Out>,
    format: LineFormat,
    line: Vec<u8>,
}

enum LineFormat {
    Typed(ExportFormat),
    Plain,
    Csv { style: CsvStyle, columns: Columns, waiting: Spool },
}

impl ItemFile {
    pub(super) fn new(
        destination: Destination,
        format: FileFormat,
        keys: Option<&KeySchema>,
    ) -> Result<Self> {
        let csv = |style| -> Result<LineFormat> {
            let keys = keys.context(
                "CSV needs dynamodb:DescribeTable, and excludes --from; the other formats do not",
            )?;
            Ok(LineFormat::Csv { style, columns: Columns::new(keys), waiting: Spool::new()? })
        };
        let format = match format {
            FileFormat::DynamodbJson => LineFormat::Typed(ExportFormat::DynamoDbJson),
            FileFormat::Ion => LineFormat::Typed(ExportFormat::Ion),
            FileFormat::Json => LineFormat::Plain,
            FileFormat::Csv => csv(CsvStyle::Exact)?,
            FileFormat::Spreadsheet => csv(CsvStyle::Spreadsheet)?,
            FileFormat::Parquet => bail!("Parquet has no lines"),
        };
        let out = BufWriter::with_capacity(1 << 20, destination.writer(destination.is_named_gz())?);
        Ok(Self { destination, out, format, line: Vec::new() })
    }

    pub(super) fn write(&mut self, item: &Item) -> Result<()> {
        self.line.clear();
        match &mut self.format {
            LineFormat::Typed(format) => format.write_item(item, &mut self.line),
            LineFormat::Plain => {
                write_plain_item(item, &mut self.line);
                self.line.push(b'\n');
            }
            LineFormat::Csv { columns, waiting, .. } => {
                columns.add(item);
                return waiting.add(item);
            }
        }
        Ok(self.out.write_all(&self.line)?)
    }

    /// Returns the whole file, which does not have its name yet.
    pub(super) fn finish(self) -> Result<Destination> {
        let Self { destination, mut out, format, .. } = self;
        if let LineFormat::Csv { style, columns, waiting } = format {
            let mut csv = CsvWriter::new(&mut out, columns.into_names(), style)?;
            for item in waiting.into_items()? {
                csv.write(&item?)?;
            }
            csv.finish()?;
        }
        out.into_inner().map_err(IntoInnerError::into_error)?.finish()?;
        Ok(destination)
    }
}
