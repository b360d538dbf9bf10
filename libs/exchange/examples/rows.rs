//! Prints the rows of a file of items as an import would read them, for a table with the key `id` and optionally a number key `n`.

use std::io::Write as _;

use stator_exchange::{CsvOptions, Format, ReadOptions, TableKeys, read};
use stator_model::ScalarType;
use stator_model::json::item_to_json;
use stator_model::table::{AttributeDefinition, KeySchemaElement, KeyType};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let path = std::env::args().nth(1).ok_or("usage: rows FILE")?;
    let name = path.to_lowercase();
    let format = if name.contains(".csv") {
        Format::Csv(CsvOptions::default())
    } else if name.contains("plain") {
        Format::PlainJson
    } else if name.contains(".ion") {
        Format::Ion
    } else {
        Format::DynamoDbJson
    };
    let keys = TableKeys::described(
        &[
            KeySchemaElement { attribute_name: "id".into(), key_type: KeyType::Hash },
            KeySchemaElement { attribute_name: "n".into(), key_type: KeyType::Range },
        ],
        &[
            AttributeDefinition { attribute_name: "id".into(), attribute_type: ScalarType::S },
            AttributeDefinition { attribute_name: "n".into(), attribute_type: ScalarType::N },
        ],
    )
    .ok_or("keys")?;
    let (mut out, mut bad) = (std::io::stdout().lock(), 0);
    for row in read(std::fs::File::open(path)?, &keys, ReadOptions::new(format))? {
        let row = row?;
        match row.item.and_then(|item| keys.check(&item).map(|_| item)) {
            Ok(item) => {
                out.write_all(&item_to_json(&item))?;
                out.write_all(b"\n")?;
            }
            Err(fault) => {
                bad += 1;
                writeln!(std::io::stderr(), "line {}: {fault}", row.line)?;
            }
        }
    }
    if bad > 0 { Err(format!("{bad} bad rows").into()) } else { Ok(()) }
}
