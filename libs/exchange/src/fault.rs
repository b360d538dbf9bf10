//! What is wrong with a row or a file, in words for a person.

use std::io;

use stator_model::ApiError;

/// What is wrong with a row, or with the beginning of a file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Fault {
    text: String,
    /// The option with which the same text would be read.
    pub remedy: Option<Remedy>,
    hides_rows: bool,
}

/// An option that a fault calls for. A program can add what the option is called there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Remedy {
    /// [`Format::PlainJson`](crate::Format::PlainJson).
    PlainJson,
    /// [`Encoding::Windows1252`](stator_kit::text::Encoding::Windows1252).
    Windows1252,
    /// [`CsvOptions::short_rows`](crate::CsvOptions::short_rows).
    ShortRows,
    /// [`CsvOptions::types`](crate::CsvOptions::types).
    ColumnTypes,
    /// [`CsvOptions::infer_types`](crate::CsvOptions::infer_types).
    InferTypes,
    /// Any [`Format`](crate::Format) but `Unknown`.
    Format,
}

/// Why nothing, or nothing more, can be read from a file.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FileError {
    /// The source failed, or what it gave is damaged. Another attempt may help.
    #[error(transparent)]
    Unreadable(#[from] io::Error),
    /// The file is whole, and not what was expected.
    #[error(transparent)]
    Unsuitable(#[from] Fault),
}

impl Fault {
    pub(crate) fn new(text: impl Into<String>) -> Fault {
        /// A parser's message may quote a whole row, and callers keep the faults of many rows.
        const CHARACTERS_MAX: usize = 2_000;
        let mut text = text.into();
        if let Some((end, _)) = text.char_indices().nth(CHARACTERS_MAX) {
            text = format!("{}…", text.get(..end).unwrap_or_default());
        }
        Fault { text, remedy: None, hides_rows: false }
    }

    /// Whether the reader has also skipped text that may have further rows.
    pub fn hides_rows(&self) -> bool {
        self.hides_rows
    }

    pub(crate) fn hide_rows(&mut self) {
        self.text += "; the rest of the line may have more items, and was not read";
        self.hides_rows = true;
    }

    /// Adds that the row reaches to `last_line`, which a missing quote would explain too.
    pub(crate) fn hide_lines_through(&mut self, last_line: u64) {
        self.text = format!(
            "{}; its quotes continue it to line {last_line}, so all these lines were left out",
            self.text
        );
        self.hides_rows = true;
    }

    pub(crate) fn with_remedy(self, remedy: Remedy) -> Fault {
        Fault { remedy: Some(remedy), ..self }
    }

    /// The fault of a text that is not UTF-8. Usually it was saved in a code page.
    pub(crate) fn not_utf8(text: &[u8], error: std::str::Utf8Error) -> Fault {
        let byte = text.get(error.valid_up_to()).copied().unwrap_or_default();
        Fault::new(format!(
            "byte 0x{byte:02X} is not UTF-8; the file was probably saved in a Windows code page: save it again as UTF-8"
        ))
        .with_remedy(Remedy::Windows1252)
    }

    /// What the service says of an item, without the words with which its texts begin.
    pub(crate) fn refused(error: ApiError) -> Fault {
        const BEGINNINGS: [&str; 2] = [
            "One or more parameter values were invalid: ",
            "One or more parameter values are not valid. ",
        ];
        // The parser gives no message for text that is JSON, but not Unicode.
        let Some(text) = error.message else {
            return Fault::new(
                r"a string has an invalid escape, such as half of a surrogate pair (\ud83d)",
            );
        };
        let text = BEGINNINGS.iter().find_map(|start| text.strip_prefix(start)).unwrap_or(&text);
        Fault::new(text)
    }
}

/// A piece of the user's text as a message shows it: in quotes, on one line and not too long.
pub(crate) fn shown(text: &str) -> String {
    const CHARACTERS_MAX: usize = 60;
    match text.char_indices().nth(CHARACTERS_MAX) {
        Some((end, _)) => format!("{:?}…", text.get(..end).unwrap_or_default()),
        None => format!("{text:?}"),
    }
}

/// The notice on members that stand beside the `Item` of a record. `None` if there are none.
pub(crate) fn ignored_members<'n>(names: impl Iterator<Item = &'n str>) -> Option<Fault> {
    let names = listed(names.map(shown));
    (!names.is_empty())
        .then(|| Fault::new(format!("these members beside \"Item\" had no effect: {names}")))
}

/// The most entries that [`listed`] shows.
pub(crate) const ENTRIES_MAX: usize = 10;

/// The first few entries, separated by commas.
pub(crate) fn listed(mut entries: impl Iterator<Item = String>) -> String {
    let mut first: Vec<String> = entries.by_ref().take(ENTRIES_MAX).collect();
    first.extend(entries.next().map(|_| "…".to_owned()));
    first.join(", ")
}
