//! `stator search`: the items whose vectors are most similar to a given one.

use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use stator_client::RetryPolicy;
use stator_kit::text::{self, Encoding};
use stator_model::AttributeValue;
use stator_model::json::parse_item;
use stator_model::key::{KeyAttribute, ScalarType};

use super::expression::Placeholders;
use super::file::Input;
use super::listing::Listing;
use super::{Request, no_item, shown};
use crate::config::{ItemOutput, SearchOptions};
use crate::output::print;
use crate::table::Table;
use crate::target::Target;

/// The heading of the scores.
const SCORE: &str = "(score)";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Answer {
    search_results: Vec<Found>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Found {
    item: Box<RawValue>,
    score: f64,
}

pub(crate) async fn search(target: &Target, options: SearchOptions) -> Result<ExitCode> {
    let SearchOptions { table, vector, file, index, filter, attributes, limit, output } = options;
    let vector = match vector {
        Some(text) => parse_vector(&text)?,
        None => {
            ensure!(
                file.is_some() || !std::io::stdin().is_terminal(),
                "no vector is given: write one, name a --file, or pipe one in"
            );
            let input = Input::read(
                file.unwrap_or_else(|| PathBuf::from("-")),
                Encoding::Unicode,
                &target.tasks,
            )
            .await?;
            ensure!(
                !input.bytes.starts_with(b"\x93NUMPY"),
                "the vector is a binary file of NumPy; save it with numpy.savetxt"
            );
            parse_vector(
                &text::decode(&input.bytes).map_err(|problem| anyhow!("the vector {problem}"))?,
            )?
        }
    };
    let link = Box::pin(target.link(RetryPolicy::Short)).await?;
    let described = Table::describe_if_allowed(&link.api, &table).await?;
    let index = match (&index, described.as_ref().map(Table::vector_indexes).as_deref()) {
        (Some(name), _) => name.as_str(),
        (None, Some([only])) => only,
        (None, Some([])) => bail!(
            "the table {table} has no vector index; `update-table --vector-index` creates one"
        ),
        (None, Some(names)) => bail!("choose one of {} with --index", names.join(", ")),
        (None, None) => bail!("without dynamodb:DescribeTable, --index is needed"),
    };
    let mut placeholders = Placeholders::default();
    let condition = filter.map(|text| placeholders.condition(&text)).transpose()?;
    let names = Vec::from_iter(attributes.iter().map(|name| placeholders.name(name.trim())));
    let members = [
        ("TableName", json!(table)),
        ("IndexName", json!(index)),
        ("SearchVector", vector),
        ("TopK", json!(limit)),
        ("SearchConditionExpression", json!(condition)),
        ("ProjectionExpression", json!((!names.is_empty()).then(|| names.join(", ")))),
    ];
    let mut request: Request = members
        .into_iter()
        .filter(|(_, value)| !value.is_null())
        .map(|(name, value)| (name.to_owned(), value))
        .collect();
    placeholders.add_to(&mut request)?;
    let answer: Answer = link.api.read("SearchVectors", &request.into()).await?;
    print_results(answer.search_results, described.as_ref(), output)
        .await
        .map(|()| ExitCode::SUCCESS)
}

async fn print_results(
    results: Vec<Found>,
    table: Option<&Table>,
    output: ItemOutput,
) -> Result<()> {
    let mut listing = Listing::new(output, None);
    for Found { item, score } in results {
        let mut item = parse_item(item.get().as_bytes()).map_err(no_item)?;
        if output == ItemOutput::Table {
            item.insert(SCORE.to_owned(), AttributeValue::S(format!("{score:.4}")));
            listing.add(vec![item]).await?;
        } else {
            print(&format!(
                "{{\"Score\":{score:?},\"Item\":{}}}\n",
                shown::line(&item, output).trim_end()
            ))
            .await?;
        }
    }
    let mut first = vec![KeyAttribute { name: SCORE.to_owned(), scalar_type: ScalarType::S }];
    first.extend(table.into_iter().flat_map(|table| table.keys.key_schema.attributes().cloned()));
    listing.finish(&first).await
}

/// Reads a JSON array with or without types, a line of CSV, or what NumPy prints.
fn parse_vector(text: &str) -> Result<Value> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Typed {
        #[serde(rename = "N")]
        number: String,
    }
    // Serde would also take a list for a struct.
    let typed = text.contains('{').then(|| serde_json::from_str(text).ok()).flatten();
    let typed: Vec<Typed> = typed.unwrap_or_default();
    let plain = text
        .split(|letter: char| letter.is_whitespace() || ",[]".contains(letter))
        .filter(|word| typed.is_empty() && !word.is_empty())
        .map(|word| word.trim_matches('"'));
    let words = typed.iter().map(|it| it.number.as_str()).chain(plain);
    let number = |word: &str| {
        let float = word.parse::<f32>().ok().filter(|float| float.is_finite());
        let float = float.with_context(|| {
            format!("a vector is a list of numbers, such as [0.1, -2], and this has {word:.40}")
        })?;
        Ok(json!({"N": format!("{float:e}")}))
    };
    let numbers = words.map(number).collect::<Result<Vec<_>>>()?;
    ensure!(!numbers.is_empty(), "the vector is empty");
    Ok(numbers.into())
}
