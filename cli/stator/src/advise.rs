//! `stator advise`: what costs a table more than it should. Advice is no fault, so the exit code is 0 either way.

use std::process::ExitCode;

use anyhow::Result;
use stator_admin_api::text::span;
use stator_admin_api::{Advice, AdviceResponse};

use crate::config::{AdviseOptions, Output};
use crate::output::{harmless, print, print_json, warn_of_missing};
use crate::target::Link;

pub(crate) async fn run(link: &Link, options: AdviseOptions) -> Result<ExitCode> {
    let table = String::from_iter(form_urlencoded::byte_serialize(options.table.as_bytes()));
    let answer: AdviceResponse = link.admin.get(&format!("/v1/tables/{table}/advice")).await?;
    match options.output {
        Output::Json => print_json(&answer).await?,
        Output::Table => print(&text(&answer)).await?,
    }
    warn_of_missing(&answer.missing_nodes);
    Ok(ExitCode::SUCCESS)
}

fn text(answer: &AdviceResponse) -> String {
    if answer.requests == 0 && answer.advice.is_empty() {
        return "The nodes have counted no reads or writes of this table yet.\n".to_owned();
    }
    let seen = format!(
        "{} reads and writes of the last {}",
        answer.requests,
        span(answer.observed_seconds)
    );
    if answer.advice.is_empty() {
        return format!("Nothing stands out in {seen}.\n");
    }
    let section = |Advice { what, evidence, remedy, manual, .. }: &Advice| {
        let [what, evidence, remedy, manual] =
            [what, evidence, remedy, manual].map(|it| harmless(it));
        format!("\n{what}\n  Evidence: {evidence}\n  Remedy:   {remedy}\n  Manual:   {manual}\n")
    };
    format!("From {seen}:\n{}", String::from_iter(answer.advice.iter().map(section)))
}
