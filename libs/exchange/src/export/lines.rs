//! The lines of exported files.

use serde::{Deserialize, Serialize};
use stator_model::json::{Object, write_item, write_text};
use stator_model::{Item, Number};

use crate::ion::{write_ion_item, write_ion_number};

/// The format of exported items.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExportFormat {
    /// DynamoDB JSON.
    #[serde(rename = "DYNAMODB_JSON")]
    DynamoDbJson,
    /// Ion text.
    #[serde(rename = "ION")]
    Ion,
}

/// What an incremental export says of an item: its state at the end of the period, and before it.
#[derive(Clone, Copy, Debug)]
pub struct Change<'i> {
    /// When the item was last written, in microseconds since 1970.
    pub write_timestamp_micros: u64,
    /// The item's key.
    pub keys: &'i Item,
    /// The item at the end of the period. Absent if it was deleted.
    pub new_image: Option<&'i Item>,
    /// The item at the beginning. Absent if there was none, and if the export is to have new images only.
    pub old_image: Option<&'i Item>,
}

impl ExportFormat {
    /// The end of the names of data files.
    pub(super) fn file_ending(self) -> &'static str {
        match self {
            ExportFormat::DynamoDbJson => "json.gz",
            ExportFormat::Ion => "ion.gz",
        }
    }

    /// Appends the line of an item in a full export.
    pub fn write_item(self, item: &Item, out: &mut Vec<u8>) {
        match self {
            ExportFormat::DynamoDbJson => {
                out.extend_from_slice(b"{\"Item\":");
                write_item(item, out);
                out.extend_from_slice(b"}\n");
            }
            ExportFormat::Ion => {
                out.extend_from_slice(b"$ion_1_0 {Item:");
                write_ion_item(item, out);
                out.extend_from_slice(b"}\n");
            }
        }
    }

    /// Appends the line of an item in an incremental export.
    pub fn write_change(self, change: &Change<'_>, out: &mut Vec<u8>) {
        let &Change { write_timestamp_micros, keys, new_image, old_image } = change;
        match self {
            ExportFormat::DynamoDbJson => {
                let mut object = Object::begin(out);
                let metadata = object.member("Metadata");
                metadata.extend_from_slice(b"{\"WriteTimestampMicros\":{\"N\":");
                write_text(&write_timestamp_micros.to_string(), metadata);
                metadata.extend_from_slice(b"}}");
                object.optional_item("Keys", Some(keys));
                object.optional_item("NewImage", new_image);
                object.optional_item("OldImage", old_image);
                object.end();
                out.push(b'\n');
            }
            ExportFormat::Ion => {
                out.extend_from_slice(b"$ion_1_0 {Record:{Keys:");
                write_ion_item(keys, out);
                out.extend_from_slice(b",Metadata:{WriteTimestampMicros:");
                write_ion_number(&Number::from(write_timestamp_micros), out);
                out.push(b'}');
                for (name, image) in [(",NewImage:", new_image), (",OldImage:", old_image)] {
                    if let Some(image) = image {
                        out.extend_from_slice(name.as_bytes());
                        write_ion_item(image, out);
                    }
                }
                out.extend_from_slice(b"}}\n");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use stator_model::json::parse_item;

    use super::*;
    use crate::table_keys::tests::keys;
    use crate::{Format, ReadOptions, read};

    fn items() -> [Item; 3] {
        [
            r#"{"id":{"S":"a"}}"#,
            r#"{"id":{"S":"a"},"price":{"N":"2.5"}}"#,
            r#"{"id":{"S":"a"},"price":{"N":"200"}}"#,
        ]
        .map(|item| parse_item(item.as_bytes()).unwrap())
    }

    fn lines(format: ExportFormat) -> String {
        let [keys, old, new] = items();
        let mut out = Vec::new();
        format.write_item(&new, &mut out);
        let mut change = Change {
            write_timestamp_micros: 1_680_109_764_000_000,
            keys: &keys,
            new_image: Some(&new),
            old_image: Some(&old),
        };
        format.write_change(&change, &mut out);
        change.new_image = None;
        format.write_change(&change, &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn lines_look_like_the_service_s() {
        assert_eq!(
            lines(ExportFormat::DynamoDbJson),
            concat!(
                r#"{"Item":{"id":{"S":"a"},"price":{"N":"200"}}}"#,
                "\n",
                r#"{"Metadata":{"WriteTimestampMicros":{"N":"1680109764000000"}},"Keys":{"id":{"S":"a"}},"#,
                r#""NewImage":{"id":{"S":"a"},"price":{"N":"200"}},"OldImage":{"id":{"S":"a"},"price":{"N":"2.5"}}}"#,
                "\n",
                r#"{"Metadata":{"WriteTimestampMicros":{"N":"1680109764000000"}},"Keys":{"id":{"S":"a"}},"#,
                r#""OldImage":{"id":{"S":"a"},"price":{"N":"2.5"}}}"#,
                "\n",
            )
        );
        assert_eq!(
            lines(ExportFormat::Ion),
            concat!(
                "$ion_1_0 {Item:{id:\"a\",price:2d2}}\n",
                "$ion_1_0 {Record:{Keys:{id:\"a\"},Metadata:{WriteTimestampMicros:1680109764d6},",
                "NewImage:{id:\"a\",price:2d2},OldImage:{id:\"a\",price:2.5}}}\n",
                "$ion_1_0 {Record:{Keys:{id:\"a\"},Metadata:{WriteTimestampMicros:1680109764d6},",
                "OldImage:{id:\"a\",price:2.5}}}\n",
            )
        );
    }

    #[test]
    fn an_import_reads_what_an_export_wrote() {
        for (written, read_as) in
            [(ExportFormat::DynamoDbJson, Format::DynamoDbJson), (ExportFormat::Ion, Format::Ion)]
        {
            let text = lines(written);
            let rows = read(text.as_bytes(), &keys(), ReadOptions::new(read_as)).unwrap();
            let found: Vec<_> = rows.map(|row| row.unwrap().item.ok()).collect();
            let [_, _, new] = items();
            assert_eq!(found, [Some(new.clone()), Some(new), None]);
        }
    }
}
