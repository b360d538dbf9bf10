//! Compressed files: gzip and zstd, of one part or several.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use flate2::bufread::MultiGzDecoder;

use crate::fault::{Fault, FileError};

/// How a file is compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    /// Not at all.
    None,
    /// gzip, as `.gz`.
    Gzip,
    /// Zstandard, as `.zst`.
    Zstd,
}

/// What the first bytes of a file say. Text of any encoding begins otherwise.
enum Magic {
    Empty,
    Known(Compression),
    Foreign(&'static str),
}

fn magic(start: &[u8]) -> Magic {
    match start {
        [] => Magic::Empty,
        [0x1F, 0x8B, ..] => Magic::Known(Compression::Gzip),
        // The second is a frame without data, which `pzstd` puts first.
        [0x28, 0xB5, 0x2F, 0xFD, ..] | [0x50..=0x5F, 0x2A, 0x4D, 0x18, ..] => {
            Magic::Known(Compression::Zstd)
        }
        [b'P', b'K', 3, 4, ..] => Magic::Foreign(
            "a ZIP archive or an Excel workbook; unpack it, or save the sheet as CSV",
        ),
        [0xD0, 0xCF, 0x11, 0xE0, ..] => {
            Magic::Foreign("an old Excel workbook; save the sheet as CSV")
        }
        [b'B', b'Z', b'h', b'1'..=b'9', ..] => {
            Magic::Foreign("compressed with bzip2; unpack it, or use gzip or zstd")
        }
        [0xFD, b'7', b'z', b'X', ..] => {
            Magic::Foreign("compressed with xz; unpack it, or use gzip or zstd")
        }
        [b'P', b'A', b'R', b'1', ..] => {
            Magic::Foreign("a Parquet file; items are read from CSV, DynamoDB JSON and Ion")
        }
        _ => Magic::Known(Compression::None),
    }
}

/// The text of a file, unpacked while it is read. Without `told`, its first bytes decide.
///
/// # Errors
/// The source fails, or the file is something else than `told`.
pub(crate) fn unpacked<'s>(
    mut source: impl Read + Send + 's,
    told: Option<Compression>,
) -> Result<Box<dyn Read + Send + 's>, FileError> {
    let mut start = Vec::new();
    source.by_ref().take(4).read_to_end(&mut start)?;
    let found = match magic(&start) {
        // Storage has empty objects in place of folders.
        Magic::Empty => return Ok(Box::new(source)),
        Magic::Known(found) => found,
        Magic::Foreign(what) => return Err(Fault::new(format!("the file is {what}")).into()),
    };
    if told.is_some_and(|told| told != found) {
        let text = match found {
            Compression::None => "the file is not compressed, but a compression was specified",
            Compression::Gzip => "the file is compressed with gzip, which was not specified",
            Compression::Zstd => "the file is compressed with zstd, which was not specified",
        };
        return Err(Fault::new(text).into());
    }
    let source = Cursor::new(start).chain(source);
    Ok(match found {
        Compression::None => Box::new(source),
        Compression::Gzip => Box::new(Gzip(MultiGzDecoder::new(buffered(source)))),
        Compression::Zstd => Box::new(Zstd(zstd::Decoder::with_buffer(buffered(Source(source)))?)),
    })
}

/// Unpacks a compressed file to its end, and discards the text. It reads only the first bytes of any other file.
///
/// Checksums follow the data that they cover. So a reader learns of damage only after it has returned wrong rows.
///
/// # Errors
/// The source fails, or is damaged. A file that is only cut off passes, because the text before the cut is right.
pub fn check_compressed(mut source: impl Read + Send) -> Result<(), FileError> {
    let mut start = Vec::new();
    source.by_ref().take(4).read_to_end(&mut start)?;
    if !matches!(magic(&start), Magic::Known(Compression::Gzip | Compression::Zstd)) {
        return Ok(());
    }
    match io::copy(&mut unpacked(Cursor::new(start).chain(source), None)?, &mut io::sink()) {
        Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => Err(error.into()),
        _ => Ok(()),
    }
}

fn buffered<R: Read>(source: R) -> BufReader<R> {
    BufReader::with_capacity(64 * 1024, source)
}

/// Says of an error in compressed data that it is one. Errors of the source stay as they are.
fn damaged(name: &str, error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput => {
            io::Error::new(error.kind(), format!("the {name} data is damaged: {error}"))
        }
        io::ErrorKind::UnexpectedEof => {
            io::Error::new(error.kind(), format!("the {name} data is cut off"))
        }
        _ => error,
    }
}

struct Gzip<R>(MultiGzDecoder<R>);

impl<R: BufRead> Read for Gzip<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.0.read(into).map_err(|error| damaged("gzip", error))
    }
}

struct Zstd<R>(zstd::Decoder<'static, BufReader<Source<R>>>);

impl<R: Read> Read for Zstd<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.0.read(into).map_err(|error| match error.downcast::<SourceError>() {
            Ok(SourceError(error)) => error,
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => damaged("zstd", error),
            Err(error) => damaged("zstd", io::Error::new(io::ErrorKind::InvalidData, error)),
        })
    }
}

/// Marks the errors of a source, because the Zstandard decoder gives its own errors no distinct kind.
struct Source<R>(R);

#[derive(Debug, thiserror::Error)]
#[error(transparent)]
struct SourceError(io::Error);

impl<R: Read> Read for Source<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.0.read(into).map_err(|error| io::Error::new(error.kind(), SourceError(error)))
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use flate2::write::GzEncoder;

    use super::*;

    fn gzip(text: &str) -> Vec<u8> {
        let mut out = GzEncoder::new(Vec::new(), flate2::Compression::fast());
        out.write_all(text.as_bytes()).unwrap();
        out.finish().unwrap()
    }

    fn zstd(text: &str) -> Vec<u8> {
        let mut out = zstd::Encoder::new(Vec::new(), 1).unwrap();
        out.include_checksum(true).unwrap();
        out.write_all(text.as_bytes()).unwrap();
        out.finish().unwrap()
    }

    fn unpack(file: &[u8], told: Option<Compression>) -> Result<String, FileError> {
        let mut text = String::new();
        unpacked(file, told)?.read_to_string(&mut text)?;
        Ok(text)
    }

    #[test]
    fn several_compressed_parts_are_one_text() {
        let check = |file: Vec<u8>, told, expected: &str| {
            for told in [None, Some(told)] {
                assert_eq!(unpack(&file, told).unwrap(), expected);
            }
        };
        check(b"abc".to_vec(), Compression::None, "abc");
        check([gzip("a"), gzip(""), gzip("bc")].concat(), Compression::Gzip, "abc");
        check([zstd("a"), zstd(""), zstd("bc")].concat(), Compression::Zstd, "abc");
        let skipped = b"\x50\x2A\x4D\x18\x03\0\0\0xyz".to_vec();
        check([skipped, zstd("abc")].concat(), Compression::Zstd, "abc");
        let long = "0123456789".repeat(100_000);
        check(gzip(&long), Compression::Gzip, &long);
        check(zstd(&long), Compression::Zstd, &long);
        for told in [None, Some(Compression::Gzip), Some(Compression::Zstd)] {
            assert_eq!(unpack(b"", told).unwrap(), "");
        }
    }

    #[test]
    fn what_the_file_is_instead_is_said() {
        let check = |file: &[u8], told, expected: &str| {
            assert_eq!(unpack(file, told).unwrap_err().to_string(), expected);
        };
        let gzip = gzip("abc");
        let zstd = zstd("abc");
        check(
            b"id,n",
            Some(Compression::Gzip),
            "the file is not compressed, but a compression was specified",
        );
        check(
            &gzip,
            Some(Compression::None),
            "the file is compressed with gzip, which was not specified",
        );
        check(
            b"PK\x03\x04",
            None,
            "the file is a ZIP archive or an Excel workbook; unpack it, or save the sheet as CSV",
        );
        check(&gzip[..gzip.len() - 9], None, "the gzip data is cut off");
        check(&zstd[..zstd.len() - 6], None, "the zstd data is cut off");
        let mut damaged = zstd.clone();
        damaged[zstd.len() - 1] ^= 1;
        check(&damaged, None, "the zstd data is damaged: Restored data doesn't match checksum");
        let mut damaged = gzip.clone();
        damaged[gzip.len() - 6] ^= 1;
        check(
            &damaged,
            None,
            "the gzip data is damaged: corrupt gzip stream does not have a matching checksum",
        );
    }
}
