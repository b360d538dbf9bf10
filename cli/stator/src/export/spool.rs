//! Keeps items in a temporary file without a name. CSV and Parquet know their columns only when they have seen all items.

use std::fs::File;
use std::io::{BufRead as _, BufReader, BufWriter, IntoInnerError, Seek as _, Write as _};

use anyhow::{Context as _, Result};
use stator_model::Item;
use stator_model::json::{item_to_json, parse_item};

const FAILED: &str = "cannot write a temporary file; TMPDIR chooses its folder";

pub(super) struct Spool(BufWriter<File>);

impl Spool {
    pub(super) fn new() -> Result<Self> {
        Ok(Self(BufWriter::new(tempfile::tempfile().context(FAILED)?)))
    }

    pub(super) fn add(&mut self, item: &Item) -> Result<()> {
        self.0.write_all(&item_to_json(item)).and_then(|()| self.0.write_all(b"\n")).context(FAILED)
    }

    pub(super) fn into_items(self) -> Result<impl Iterator<Item = Result<Item>>> {
        let mut file = self.0.into_inner().map_err(IntoInnerError::into_error).context(FAILED)?;
        file.rewind()?;
        Ok(BufReader::new(file).split(b'\n').map(|line| Ok(parse_item(&line?)?)))
    }
}
