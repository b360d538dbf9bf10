//! `stator recover`: all tables of a lost cluster, from its files.

mod folders;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result};
use http::Method;
use stator_admin_api::{
    RecoverableResponse, RecoverableTable, RestoreClusterRequest, RestoreClusterResponse,
    RestoreSource, RestoredTable,
};
use stator_client::Client;

use crate::config::RecoverOptions;
use crate::display::time;
use crate::output::{grid, print, say};

/// A node reads several files for each table before it answers.
const ANSWER_MAX: Duration = Duration::from_secs(30 * 60);

/// Asks for the restore and lists what each table returns to. The tables fill up afterwards; DescribeTable shows when they are ready.
///
/// # Errors
/// The node does not answer, or finds nothing at the location.
pub async fn run(client: &Client, options: RecoverOptions) -> Result<ExitCode> {
    let RecoverOptions { location, at, list } = options;
    if list {
        let found = folders::at(client, &location).await;
        if found.len() > 1 {
            print(&folders::table(&found)).await?;
            say("Name one of these locations to list or restore its tables");
            return Ok(ExitCode::SUCCESS);
        }
        let owner = match found.into_iter().next() {
            Some(only) => Some(only),
            None => folders::named(client, &location).await,
        };
        owner.iter().flat_map(folders::sentences).for_each(|sentence| say(&sentence));
        let path = format!("/v1/recoverable?location={}", escaped(&location));
        let found: RecoverableResponse =
            client.ask(Method::GET, &path, Vec::new(), ANSWER_MAX).await?;
        print_rows(found.tables.iter().map(recoverable).collect(), &location).await?;
        warn(&found.continued_in, &found.warnings);
        return Ok(ExitCode::SUCCESS);
    }
    let request = RestoreClusterRequest { location: location.clone(), restore_date_time: at };
    let request = serde_json::to_vec(&request).context("the request cannot be serialized")?;
    let RestoreClusterResponse { tables, continued_in, warnings } =
        client.ask(Method::POST, "/v1/restore-cluster", request, ANSWER_MAX).await?;
    let complete = tables.iter().all(|table| table.source != RestoreSource::Nothing);
    print_rows(tables.iter().map(restored).collect(), &location).await?;
    warn(&continued_in, &warnings);
    Ok(if complete { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn warn(continued_in: &[String], warnings: &[String]) {
    for warning in warnings {
        say(warning);
    }
    for location in continued_in {
        say(&format!(
            "This history is closed. A cluster that wrote it has continued in {location}, which has its later backups"
        ));
    }
}

fn recoverable(table: &RecoverableTable) -> [String; 3] {
    let window = match (table.earliest_restorable_date_time, table.latest_restorable_date_time) {
        (Some(earliest), Some(latest)) => {
            format!("any second from {} to {}", time(earliest), time(latest))
        }
        _ => "no point-in-time recovery".to_owned(),
    };
    let backup = table.newest_backup.as_ref().map_or_else(
        || "no restorable backup".to_owned(),
        |backup| format!("newest backup {}", time(backup.backup_creation_date_time)),
    );
    [table.table_name.clone(), window, backup]
}

fn restored(table: &RestoredTable) -> [String; 3] {
    let source = match table.source {
        RestoreSource::Archive => "from its changes",
        RestoreSource::Backup => "from its newest backup",
        RestoreSource::Nothing => "NOT restored",
    };
    let detail = match (&table.reason, table.restore_date_time) {
        (Some(reason), _) => reason.clone(),
        (None, Some(at)) => format!("as of {}", time(at)),
        (None, None) => String::new(),
    };
    [table.table_name.clone(), source.to_owned(), detail]
}

/// A value in a query.
fn escaped(text: &str) -> String {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~/:".contains(&byte);
    text.bytes()
        .map(|byte| if plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") })
        .collect()
}

/// Prints a table. Without rows it says so.
async fn print_rows(rows: Vec<[String; 3]>, location: &str) -> Result<()> {
    if rows.is_empty() {
        say(&format!("{location} has no tables that can be recovered"));
    }
    print(&grid(&[], rows)).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_location_survives_the_query() {
        assert_eq!(escaped("s3://b/a b&c=ü"), "s3://b/a%20b%26c%3D%C3%BC");
    }

    #[test]
    fn a_table_without_anything_says_so() {
        let table = RestoredTable {
            table_name: "T".to_owned(),
            reason: Some("it has no backup".to_owned()),
            ..RestoredTable::default()
        };
        assert_eq!(restored(&table), ["T", "NOT restored", "it has no backup"]);
    }
}
