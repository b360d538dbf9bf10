//! The statements that make a table of the files in DuckDB, Trino, Athena and Redshift.

use crate::schema::{Column, ColumnType, PRECISION, REST, Schema, identifier};
use crate::write::{EVENT_COLUMNS, Event, Layout, TIME};

/// Stands for the folder while the files are not in a bucket.
const NO_BUCKET: &str = "s3://BUCKET/FOLDER/";

/// Files with the rows of one table.
pub struct Dataset<'a> {
    /// The name of the table.
    pub table: &'a str,
    /// The path or URL of one file, or of a folder if it ends with a slash.
    pub location: &'a str,
    /// The columns of the newest files.
    pub schema: &'a Schema,
    /// The columns of earlier copies in the same folder.
    pub earlier: &'a Schema,
    /// What the rows are.
    pub layout: Layout,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Engine {
    Trino,
    Athena,
    Redshift,
}

impl Dataset<'_> {
    /// Returns the name and the text of a script for each engine. Running a script again changes no file.
    pub fn scripts(&self) -> [(&'static str, String); 4] {
        [
            ("duckdb.sql", self.duckdb()),
            ("trino.sql", self.external(Engine::Trino)),
            ("athena.sql", self.external(Engine::Athena)),
            ("redshift.sql", self.external(Engine::Redshift)),
        ]
    }

    /// Returns the names for the items, and for the rows of the files.
    fn names(&self) -> (String, String) {
        let name = identifier(self.table).to_lowercase();
        let rows =
            if self.layout != Layout::Items { format!("{name}_history") } else { name.clone() };
        (name, rows)
    }

    fn duckdb(&self) -> String {
        let ((name, rows), mut files) = (self.names(), String::new());
        for letter in self.location.chars() {
            match letter {
                '\'' => files += "''",
                '*' | '?' | '[' => files.extend(['[', letter, ']']),
                _ => files.push(letter),
            }
        }
        if files.ends_with('/') {
            files += "*.parquet";
        }
        let mut script = format!(
            "CREATE OR REPLACE VIEW \"{rows}\" AS\nSELECT * FROM read_parquet('{files}', union_by_name = true, hive_partitioning = false);\n"
        );
        if self.layout != Layout::Items {
            // No list of columns, because the file with the newest one may not be there yet.
            let mut columns = format!("* EXCLUDE ({}, {TIME}, _rank)", EVENT_COLUMNS.join(", "));
            // DuckDB gives a column one type for all files, which for numbers and strings is the string.
            let cast = |Column { name, kind, .. }: &Column| {
                let is_same_name =
                    |other: &Column| other.name.to_lowercase() == name.to_lowercase();
                let is_retyped =
                    self.earlier.0.iter().any(|it| is_same_name(it) && it.kind != *kind);
                let kind = if *kind == ColumnType::Json {
                    "json".to_owned()
                } else {
                    Engine::Trino.type_of(*kind)
                };
                is_retyped.then(|| format!("TRY_CAST(\"{name}\" AS {kind}) AS \"{name}\""))
            };
            let casts = Vec::from_iter(self.schema.0.iter().filter_map(cast));
            if !casts.is_empty() {
                columns += &format!(" REPLACE ({})", casts.join(", "));
            }
            script += &format!("\n{};\n", newest_state(&name, &columns, &format!("\"{rows}\"")));
        }
        script
    }

    fn external(&self, engine: Engine) -> String {
        let (name, rows) = self.names();
        // Athena and Redshift read only from S3.
        let is_in_bucket = self.location.starts_with("s3://")
            || (engine == Engine::Trino && self.location.contains("://"));
        let folder = if is_in_bucket { self.location } else { NO_BUCKET };
        let folder = match engine {
            Engine::Trino => folder.replace('\'', "''"),
            Engine::Athena | Engine::Redshift => folder.replace('\\', "\\\\").replace('\'', "\\'"),
        };
        let typed =
            self.schema.0.iter().map(|column| {
                (identifier(&column.name).to_lowercase(), engine.type_of(column.kind))
            });
        let mut columns =
            Vec::from_iter(typed.chain([(REST.to_owned(), engine.type_of(ColumnType::Json))]));
        let shown =
            Vec::from_iter(columns.iter().map(|(name, _)| format!("\"{name}\""))).join(", ");
        if self.layout != Layout::Items {
            columns.extend(
                EVENT_COLUMNS.map(|name| (name.to_owned(), engine.type_of(ColumnType::String))),
            );
            columns.push((TIME.to_owned(), "timestamp".to_owned()));
        }
        let quote = if engine == Engine::Athena { '`' } else { '"' };
        let columns = Vec::from_iter(
            columns.iter().map(|(name, kind)| format!("  {quote}{name}{quote} {kind}")),
        )
        .join(",\n");
        let (note, schema, binding) = match engine {
            Engine::Trino => ("Run this in a schema of a Hive catalog.", "", ""),
            Engine::Athena => {
                ("Run one statement at a time. The table goes into the Glue Data Catalog.", "", "")
            }
            Engine::Redshift => (
                "This needs an external schema called spectrum.",
                "spectrum.",
                "\nWITH NO SCHEMA BINDING",
            ),
        };
        let table = format!("{schema}{quote}{rows}{quote}");
        let mut script = format!(
            "-- {note}\n-- To get columns that were added later, drop the table and run this again.\n"
        );
        if !is_in_bucket {
            script += &format!(
                "-- Upload the Parquet files to a folder of their own, and replace {NO_BUCKET}.\n"
            );
        }
        script += &match engine {
            Engine::Trino => format!(
                "CREATE TABLE {table} (\n{columns}\n)\nWITH (external_location = '{folder}', format = 'PARQUET');\n"
            ),
            Engine::Athena => format!(
                "CREATE EXTERNAL TABLE {table} (\n{columns}\n)\nSTORED AS PARQUET\nLOCATION '{folder}';\n"
            ),
            // By default, a value beyond the length of its type reads as NULL.
            Engine::Redshift => format!(
                "CREATE EXTERNAL TABLE {table} (\n{columns}\n)\nSTORED AS PARQUET\nLOCATION '{folder}'\nTABLE PROPERTIES ('surplus_char_handling' = 'FAIL');\n"
            ),
        };
        if self.layout != Layout::Items {
            script += &format!(
                "\n{}{binding};\n",
                newest_state(&name, &shown, &format!("{schema}\"{rows}\""))
            );
        }
        script
    }
}

impl Engine {
    fn type_of(self, kind: ColumnType) -> String {
        let name = match (kind, self) {
            (ColumnType::Decimal(scale), _) => return format!("decimal({PRECISION}, {scale})"),
            (ColumnType::Integer, _) => "bigint",
            (ColumnType::Boolean, _) => "boolean",
            (ColumnType::Double, Self::Redshift) => "double precision",
            (ColumnType::Double, _) => "double",
            (ColumnType::Binary, Self::Trino) => "varbinary",
            (ColumnType::Binary, Self::Athena) => "binary",
            (ColumnType::Binary, Self::Redshift) => "varbyte(409600)",
            (ColumnType::String | ColumnType::Json, Self::Trino) => "varchar",
            (ColumnType::String | ColumnType::Json, Self::Athena) => "string",
            (ColumnType::String | ColumnType::Json, Self::Redshift) => "varchar(65535)",
        };
        name.to_owned()
    }
}

/// Returns the view with the last version of each item, in the newest copy that is complete.
///
/// DuckDB lists the folder for each mention of the history, in their order. The choice of the copy comes first, so that the
/// second listing has all its parts even if it has just become complete.
fn newest_state(name: &str, columns: &str, history: &str) -> String {
    let complete = Event::COMPLETE;
    format!(
        r#"CREATE OR REPLACE VIEW "{name}" AS
SELECT {columns}
FROM (
  SELECT *, row_number() OVER (PARTITION BY "_key" ORDER BY "_sequence" DESC) AS "_rank"
  FROM (SELECT max("_copy") AS "_copy" FROM {history} WHERE "_event" = '{complete}') AS newest
  JOIN {history} USING ("_copy")
) AS versions
WHERE "_rank" = 1 AND "_event" NOT IN ('REMOVE', '{complete}')"#
    )
}
