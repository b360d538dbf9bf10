//! Finding files of items in a bucket, and reading them ahead of the thread that parses them.

use std::io;
use std::io::Read;

use bytes::{Buf as _, Bytes};
use futures::{StreamExt as _, TryStreamExt as _};
use stator_backup_files::StoredFile;
use stator_catalog::Table;
use stator_exchange::{Compression, CsvOptions, Format, ReadOptions, TableKeys};
use stator_kit::task::blocking;
use stator_model::operations::{CsvOptions as GivenCsv, InputCompressionType, InputFormat};
use stator_tables::describe::chosen_settings;
use tokio::sync::mpsc;

use super::bucket::{Bucket, TransferFailure};

/// The size of one range read. A thread parses that much in a tenth of a second.
const PIECE_BYTES: u64 = 4 << 20;
/// How many pieces of a file are fetched concurrently, to hide the store's latency.
const PIECES_AT_ONCE: usize = 3;
/// Pieces that wait for the parser.
pub(super) const PIECES_AHEAD: usize = 1;

/// Lists the files under `prefix` whose keys sort after `after`. The prefix may be the full key of one file.
///
/// # Errors
/// The listing fails, or no file has the prefix, which means that the prefix is wrong.
pub(super) async fn find_files(
    bucket: &Bucket,
    prefix: Option<&str>,
    after: &str,
) -> Result<Vec<StoredFile>, TransferFailure> {
    let prefix = prefix.unwrap_or_default();
    let mut files = bucket.list(prefix).await?;
    if files.is_empty() {
        let text = format!("there are no files with the prefix {prefix:?} in {bucket}");
        return Err(TransferFailure::new("S3NoSuchKey", text));
    }
    // Object stores use empty objects as folder placeholders.
    files.retain(|file| file.path.as_str() > after && file.size_bytes > 0);
    Ok(files)
}

/// A piece of the input, on its way to the parser.
#[derive(Debug)]
pub(super) enum Piece {
    /// A file begins.
    File(StoredFile),
    Bytes(Bytes),
    /// The file was read to its end.
    End,
}

/// Fetches the files in order. Stops early if the receiver is dropped.
pub(super) async fn fetch(
    bucket: &Bucket,
    files: Vec<StoredFile>,
    pieces: mpsc::Sender<Piece>,
) -> Result<(), TransferFailure> {
    for file in files {
        let size = file.size_bytes;
        let starts = (0..size).step_by(usize::try_from(PIECE_BYTES).unwrap_or(usize::MAX));
        let reads = starts.map(|start| {
            let (key, end) = (file.path.clone(), size.min(start + PIECE_BYTES));
            bucket.retry(move |store| {
                let key = key.clone();
                async move { store.get_range(&key, start..end).await }
            })
        });
        let mut reads = futures::stream::iter(reads).buffered(PIECES_AT_ONCE);
        if pieces.send(Piece::File(file.clone())).await.is_err() {
            return Ok(());
        }
        while let Some(bytes) = reads.try_next().await? {
            if pieces.send(Piece::Bytes(bytes)).await.is_err() {
                return Ok(());
            }
        }
        if pieces.send(Piece::End).await.is_err() {
            return Ok(());
        }
    }
    Ok(())
}

/// A blocking reader for the current file.
#[derive(Debug)]
pub(super) struct FileReader<'r> {
    pieces: &'r mut mpsc::Receiver<Piece>,
    rest: Bytes,
    has_ended: bool,
}

impl<'r> FileReader<'r> {
    /// The reader of the file whose [`Piece::File`] was just taken.
    pub(super) fn new(pieces: &'r mut mpsc::Receiver<Piece>) -> Self {
        Self { pieces, rest: Bytes::new(), has_ended: false }
    }
}

impl Read for FileReader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.rest.is_empty() && !self.has_ended {
            match blocking::recv(self.pieces) {
                Some(Piece::Bytes(bytes)) => self.rest = bytes,
                Some(Piece::File(_) | Piece::End) => self.has_ended = true,
                None => return Err(io::ErrorKind::ConnectionAborted.into()),
            }
        }
        let count = into.len().min(self.rest.len());
        if let Some(into) = into.get_mut(..count) {
            self.rest.copy_to_slice(into);
        }
        Ok(count)
    }
}

/// Drains the rest of the file, so that the next reader starts at the next file.
impl Drop for FileReader<'_> {
    fn drop(&mut self) {
        while !self.has_ended {
            self.has_ended = !matches!(blocking::recv(self.pieces), Some(Piece::Bytes(_)));
        }
    }
}

/// Whether the read failed because the fetcher stopped, rather than because of the file's contents.
pub(super) fn is_cut_off(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::ConnectionAborted
}

/// How to read the files of a request.
pub(super) fn read_options(
    format: InputFormat,
    csv: Option<GivenCsv>,
    compression: InputCompressionType,
) -> ReadOptions {
    let csv = csv.unwrap_or_default();
    let format = match format {
        InputFormat::Csv => Format::Csv(CsvOptions {
            delimiter: csv.delimiter.and_then(|delimiter| u8::try_from(delimiter).ok()),
            header: csv.header_list,
            ..CsvOptions::default()
        }),
        InputFormat::DynamodbJson => Format::DynamoDbJson,
        InputFormat::Ion => Format::Ion,
    };
    let compression = match compression {
        // The request may have omitted the type, so detect it from the file's first bytes.
        InputCompressionType::None => None,
        InputCompressionType::Gzip => Some(Compression::Gzip),
        InputCompressionType::Zstd => Some(Compression::Zstd),
    };
    ReadOptions { compression, ..ReadOptions::new(format) }
}

/// Returns the table's key attributes, which the CSV reader needs.
pub(super) fn table_keys(table: &Table) -> TableKeys {
    TableKeys::from(&chosen_settings(table))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_that_stops_early_leaves_the_next_file_whole() {
        let (sender, mut pieces) = mpsc::channel(10);
        let file = |path: &str| StoredFile { path: path.to_owned(), size_bytes: 4 };
        let text = |text: &'static str| Piece::Bytes(Bytes::from_static(text.as_bytes()));
        for piece in [
            Piece::File(file("a")),
            text("ab"),
            text("cd"),
            Piece::End,
            Piece::File(file("b")),
            text("ef"),
            Piece::End,
        ] {
            sender.try_send(piece).unwrap();
        }
        drop(sender);
        assert!(matches!(blocking::recv(&mut pieces), Some(Piece::File(_))));
        let mut first = [0; 1];
        FileReader::new(&mut pieces).read_exact(&mut first).unwrap();
        assert!(matches!(blocking::recv(&mut pieces), Some(Piece::File(next)) if next.path == "b"));
        let mut whole = String::new();
        FileReader::new(&mut pieces).read_to_string(&mut whole).unwrap();
        assert_eq!((&first, whole.as_str()), (b"a", "ef"));
        let cut = FileReader::new(&mut pieces).read_to_string(&mut whole).unwrap_err();
        assert!(is_cut_off(&cut));
    }
}
