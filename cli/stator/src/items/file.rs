//! Keys and items from JSON with or without types, and from small files.

use std::fs::File;
use std::io::{self, IsTerminal as _, Read as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow, bail};
use stator_exchange::{CsvOptions, Format, ReadOptions, Remedy, Row, Rows, TableKeys, read};
use stator_kit::task::TaskOwner;
use stator_kit::text::Encoding;
use stator_model::Item;

use crate::config::FileFormat;
use crate::output::say;

const BYTES_MAX: usize = 16 << 20;
const ITEMS_MAX: usize = 1_000;

/// Text with one item or a few.
pub(super) struct Input {
    /// `None` for an argument.
    name: Option<String>,
    pub(super) bytes: Vec<u8>,
    encoding: Encoding,
}

impl Input {
    /// The words of a command, if they are one JSON object or list.
    pub(super) fn of_words(words: &[String]) -> Option<Self> {
        let [word] = words else { return None };
        let inside = word.trim_start().strip_prefix(['{', '['])?.trim_start();
        // A key such as {3F2504E0-4F89} is no JSON. `{id: "a"}` is meant as JSON, and gets the parser's message.
        let is_json = inside.starts_with(['"', '{']) || inside.contains(':');
        is_json.then(|| Self {
            name: None,
            bytes: word.clone().into(),
            encoding: Encoding::Unicode,
        })
    }

    /// `-` is standard input.
    pub(super) async fn read(path: PathBuf, encoding: Encoding, tasks: &TaskOwner) -> Result<Self> {
        let is_piped = path == Path::new("-");
        if is_piped && io::stdin().is_terminal() {
            bail!("no item is given: write NAME=VALUE or JSON, name a --file, or pipe one in");
        }
        let name = if is_piped { "standard input".to_owned() } else { path.display().to_string() };
        let read = tasks.spawn_blocking("read file", move || {
            let source: Box<dyn io::Read> =
                if is_piped { Box::new(io::stdin()) } else { Box::new(File::open(path)?) };
            let mut bytes = Vec::new();
            source.take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes).map(|_| bytes)
        });
        let bytes = read.await?.with_context(|| name.clone())?;
        if bytes.len() > BYTES_MAX {
            bail!("{name} has more than {} MiB: use the command `import`", BYTES_MAX >> 20);
        }
        Ok(Self { name: Some(name), bytes, encoding })
    }

    /// At least one item. The table would take each of them.
    pub(super) fn items(&self, keys: &TableKeys, table: &str) -> Result<Vec<Item>> {
        self.checked(keys, table, |item| Ok(keys.check(item).map(drop)?))
    }

    /// The only object, which may have just a part of a key.
    pub(super) fn key(&self, keys: &TableKeys, table: &str) -> Result<Item> {
        match <[Item; 1]>::try_from(self.checked(keys, table, |_| Ok(()))?) {
            Ok([key]) => Ok(key),
            Err(several) => bail!("expected one key, found {}", several.len()),
        }
    }

    fn checked(
        &self,
        keys: &TableKeys,
        table: &str,
        check: impl Fn(&Item) -> Result<()>,
    ) -> Result<Vec<Item>> {
        let name = self.name.as_deref().unwrap_or("the argument");
        let mut rows = self.rows(keys, table).with_context(|| name.to_owned())?;
        let mut items = Vec::new();
        for row in &mut rows {
            let Row { line, item } = row.with_context(|| name.to_owned())?;
            let item = item.map_err(|fault| match fault.remedy {
                Some(Remedy::Windows1252) => anyhow!("{fault} (--windows-1252)"),
                _ => anyhow!("{fault}"),
            });
            let item = item.and_then(|item| {
                check(&item)?;
                Ok(item)
            });
            items.push(match &self.name {
                Some(name) => item.with_context(|| format!("{name}:{line}"))?,
                None => item?,
            });
            if items.len() > ITEMS_MAX {
                bail!("{name} has more than {ITEMS_MAX} items: use the command `import`");
            }
        }
        if items.is_empty() {
            bail!("{name} has no item");
        }
        // A notice is about how a file was saved.
        for notice in rows.notices().iter().filter(|_| self.name.is_some()) {
            let is_on_types = notice.remedy == Some(Remedy::InferTypes);
            let remedy = if is_on_types { " (`import` has --infer-types and --types)" } else { "" };
            say(&format!("{name}: {notice}{remedy}"));
        }
        Ok(items)
    }

    fn rows(&self, keys: &TableKeys, table: &str) -> Result<Rows<'_>> {
        let format = match self.name.as_deref().and_then(FileFormat::of_name) {
            Some(FileFormat::Csv) => {
                Format::Csv(CsvOptions { skip_repeated_headers: true, ..CsvOptions::default() })
            }
            Some(FileFormat::Ion) => Format::Ion,
            Some(FileFormat::Parquet) => bail!("use the command `import` for Parquet"),
            _ => Format::AnyJson,
        };
        let requests_for = Some(table.to_owned());
        let options =
            ReadOptions { encoding: self.encoding, requests_for, ..ReadOptions::new(format) };
        Ok(read(self.bytes.as_slice(), keys, options)?)
    }
}

#[cfg(test)]
mod tests {
    use super::super::typed::tests::{keys, told};
    use super::*;

    fn first(text: &str) -> String {
        let input = Input::of_words(&[text.to_owned()]).unwrap();
        told(input.items(&keys(), "orders").map(|mut items| items.remove(0)))
    }

    #[test]
    fn json_is_read_with_types_and_without() {
        let typed = r#"{"id":{"S":"a"},"n":{"N":"1"}}"#;
        for text in [
            typed.to_owned(),
            format!(r#"{{"Item":{typed}}}"#),
            format!(r#"{{"Items":[{typed}],"Count":1}}"#),
            format!(r#"{{"orders":[{{"PutRequest":{{"Item":{typed}}}}}]}}"#),
            r#"{"id":"a","n":1}"#.to_owned(),
            r#" [{"id":"a","n":"1"}]"#.to_owned(),
        ] {
            assert_eq!(first(&text), typed, "{text}");
        }
    }

    #[test]
    fn a_map_that_looks_like_a_type_stays_a_map() {
        assert_eq!(
            first(r#"{"id":"a","n":1,"size":{"S":"small"}}"#),
            r#"{"id":{"S":"a"},"n":{"N":"1"},"size":{"M":{"S":{"S":"small"}}}}"#
        );
    }

    #[test]
    fn a_wrong_item_is_explained() {
        assert_eq!(first(r#"{"n":1,"tags":["a"]}"#), "Missing the key id in the item");
        assert_eq!(first(r#"{"id":1,"n":1}"#), "Type mismatch for key id expected: S actual: N");
        assert!(first(r#"{id: "a"}"#).starts_with("this is not JSON"));
    }

    #[test]
    fn a_value_in_braces_is_no_json() {
        assert!(Input::of_words(&["{3F2504E0-4F89}".to_owned()]).is_none());
    }
}
