//! One file of exported lines, compressed while it is written.

use std::io::{self, Write};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use flate2::Compression;
use flate2::write::GzEncoder;
use md5::{Digest as _, Md5};
use stator_model::Item;

use super::{Change, ExportFormat};

/// Writes a data file of an export: lines under gzip.
pub struct DataFileWriter<W: Write> {
    format: ExportFormat,
    out: GzEncoder<Counted<W>>,
    lines: Vec<u8>,
    item_count: u64,
}

/// What is known of a data file when it is whole.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DataFile {
    /// The number of lines.
    pub item_count: u64,
    /// The length of the compressed file.
    pub size_bytes: u64,
    /// The MD5 of the compressed file in base64.
    pub md5_checksum: String,
    /// The ETag that S3 gives to the file when it is uploaded as a single part, without quotes. Stores that give another one say so
    /// in their answers.
    pub etag: String,
}

/// Lines are gathered up to this length before they are compressed.
const LINES_BYTES_MAX: usize = 64 * 1024;
/// The fastest level of zlib-rs that builds Huffman codes. Level 1 leaves base64 as long as it is.
const LEVEL: u32 = 2;

impl<W: Write> DataFileWriter<W> {
    /// Begins a file.
    pub fn new(out: W, format: ExportFormat) -> DataFileWriter<W> {
        let out = Counted { out, md5: Md5::new(), size_bytes: 0 };
        DataFileWriter {
            format,
            out: GzEncoder::new(out, Compression::new(LEVEL)),
            lines: Vec::with_capacity(2 * LINES_BYTES_MAX),
            item_count: 0,
        }
    }

    /// Writes an item of a full export.
    ///
    /// # Errors
    /// Those of the output.
    pub fn write_item(&mut self, item: &Item) -> io::Result<()> {
        self.format.write_item(item, &mut self.lines);
        self.count_line()
    }

    /// Writes an item of an incremental export.
    ///
    /// # Errors
    /// Those of the output.
    pub fn write_change(&mut self, change: &Change<'_>) -> io::Result<()> {
        self.format.write_change(change, &mut self.lines);
        self.count_line()
    }

    fn count_line(&mut self) -> io::Result<()> {
        self.item_count += 1;
        if self.lines.len() < LINES_BYTES_MAX {
            return Ok(());
        }
        self.out.write_all(&self.lines)?;
        self.lines.clear();
        Ok(())
    }

    /// How much of the compressed file was written so far.
    pub fn size_bytes(&self) -> u64 {
        self.out.get_ref().size_bytes
    }

    /// Ends the file. One without items is good, too.
    ///
    /// # Errors
    /// Those of the output.
    pub fn finish(mut self) -> io::Result<(W, DataFile)> {
        self.out.write_all(&self.lines)?;
        let Counted { mut out, md5, size_bytes } = self.out.finish()?;
        out.flush()?;
        let md5 = md5.finalize();
        // The tag of an upload in parts is the MD5 of the MD5s of its parts, and their number.
        let of_parts = Md5::digest(md5);
        let hex: String = of_parts.iter().map(|byte| format!("{byte:02x}")).collect();
        let file = DataFile {
            item_count: self.item_count,
            size_bytes,
            md5_checksum: BASE64.encode(md5),
            etag: format!("{hex}-1"),
        };
        Ok((out, file))
    }
}

/// Measures what passes through.
struct Counted<W> {
    out: W,
    md5: Md5,
    size_bytes: u64,
}

impl<W: Write> Write for Counted<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.out.write(bytes)?;
        self.md5.update(bytes.get(..count).unwrap_or_default());
        self.size_bytes += u64::try_from(count).unwrap_or(0);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use flate2::read::GzDecoder;
    use stator_model::json::parse_item;

    use super::*;
    use crate::export::md5_base64;

    #[test]
    fn the_facts_of_a_file_are_those_of_its_bytes() {
        let item = parse_item(br#"{"id":{"S":"a"}}"#).unwrap();
        let mut writer = DataFileWriter::new(Vec::new(), ExportFormat::DynamoDbJson);
        for _ in 0..5_000 {
            writer.write_item(&item).unwrap();
        }
        let (body, file) = writer.finish().unwrap();
        assert_eq!((file.item_count, file.size_bytes), (5_000, u64::try_from(body.len()).unwrap()));
        assert_eq!(file.md5_checksum, md5_base64(&body));
        let mut text = String::new();
        GzDecoder::new(&*body).read_to_string(&mut text).unwrap();
        assert_eq!(text, "{\"Item\":{\"id\":{\"S\":\"a\"}}}\n".repeat(5_000));
    }

    #[test]
    fn random_binary_values_shrink_to_almost_their_own_size() {
        let bytes = Vec::from_iter((0..3_000_u32).flat_map(|it| Md5::digest(it.to_le_bytes())));
        let json = format!(r#"{{"b":{{"B":"{}"}}}}"#, BASE64.encode(bytes));
        let mut writer = DataFileWriter::new(Vec::new(), ExportFormat::DynamoDbJson);
        writer.write_item(&parse_item(json.as_bytes()).unwrap()).unwrap();
        let (body, _) = writer.finish().unwrap();
        assert!(body.len() < json.len() * 5 / 6, "{} of {}", body.len(), json.len());
    }

    #[test]
    fn the_tag_is_that_of_an_upload_in_one_part() {
        let (_, file) = DataFileWriter::new(Vec::new(), ExportFormat::Ion).finish().unwrap();
        let md5 = BASE64.decode(&file.md5_checksum).unwrap();
        let of_parts = BASE64.decode(md5_base64(&md5)).unwrap();
        assert!(
            file.etag.starts_with(&format!("{:02x}", of_parts[0])) && file.etag.ends_with("-1")
        );
        assert_eq!((file.item_count, file.etag.len()), (0, 34));
    }
}
