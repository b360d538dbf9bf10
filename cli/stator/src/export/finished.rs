//! Reads the items that ExportTableToPointInTime has left in a bucket.

use std::fs::File;
use std::io::{Read as _, Seek as _};

use anyhow::{Context as _, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use md5::{Digest as _, Md5};
use stator_consumer::target::Store;
use stator_exchange::export::{ExportFormat, ExportType, ManifestFile, ManifestSummary};
use stator_exchange::{Format, ReadOptions, TableKeys};
use stator_kit::task::{TaskOwner, blocking};
use stator_model::KeySchema;
use stator_model::key::{KeyAttribute, ScalarType};
use stator_model::table::table_name_of;

use super::{Pages, Subject, open_store};
use crate::config::ExportOptions;

const SUMMARY: &str = "manifest-summary.json";
const FILES: &str = "manifest-files.json";
const PAGE_ITEMS: usize = 32;

pub(super) struct FinishedExport {
    store: Store,
    summary: ManifestSummary,
    files: Vec<ManifestFile>,
}

impl FinishedExport {
    /// Reads the manifests. `url` names their folder, or the summary itself.
    pub(super) async fn open(
        url: &str,
        options: &ExportOptions,
        tasks: &TaskOwner,
    ) -> Result<Self> {
        let url = match url.contains("://") {
            true => url.to_owned(),
            false => format!(
                "file://{}",
                std::fs::canonicalize(url).with_context(|| url.to_owned())?.display()
            )
            .replace('%', "%25"),
        };
        let store = open_store(url.trim_end_matches(SUMMARY), options, tasks).await?;
        let manifest = async |name| {
            let missing = || {
                format!(
                    "there is no {}: --from takes the folder AWSDynamoDB/EXPORT_ID of a finished export",
                    store.location(name)
                )
            };
            store.get(name, Vec::new()).await?.with_context(missing)
        };
        let summary: ManifestSummary =
            serde_json::from_slice(&manifest(SUMMARY).await?).context(SUMMARY)?;
        ensure!(
            summary.export_type != Some(ExportType::Incremental),
            "this export is incremental, and --from takes a full one"
        );
        let files: Result<Vec<ManifestFile>, _> =
            serde_json::Deserializer::from_slice(&manifest(FILES).await?).into_iter().collect();
        let files = files.context(FILES)?;
        let listed: u64 = files.iter().map(|file| file.item_count).sum();
        ensure!(
            listed == summary.item_count,
            "{FILES} lists {listed} items, and {SUMMARY} has {}",
            summary.item_count
        );
        Ok(Self { store, summary, files })
    }

    pub(super) fn subject(&self) -> Subject<'_> {
        Subject {
            table: table_name_of(&self.summary.table_arn),
            keys: None,
            item_count: self.summary.item_count,
        }
    }

    pub(super) async fn read(&self, pages: Pages) -> Result<()> {
        for ManifestFile { data_file_s3_key: key, item_count, md5_checksum, .. } in &self.files {
            // By its name alone, so that the export may have been moved.
            let path = format!("data/{}", key.rsplit('/').next().unwrap_or_default());
            let file = self
                .store
                .get(&path, tempfile::tempfile()?)
                .await?
                .with_context(|| format!("the export lacks {path}"))?;
            let (format, pages, md5) =
                (self.summary.output_format, pages.clone(), md5_checksum.clone());
            let read = blocking::spawn(move || send_items(verified(file, &md5)?, format, &pages))
                .await?
                .with_context(|| path.clone())?;
            ensure!(read == *item_count, "{path} has {read} items, and {FILES} lists {item_count}");
        }
        Ok(())
    }
}

fn verified(mut file: File, md5_checksum: &str) -> Result<File> {
    let (mut md5, mut chunk) = (Md5::new(), Vec::new());
    file.rewind()?;
    while (&file).take(1 << 20).read_to_end(&mut chunk)? > 0 {
        md5.update(&chunk);
        chunk.clear();
    }
    ensure!(
        BASE64_STANDARD.encode(md5.finalize()) == md5_checksum,
        "its checksum is not that in {FILES}"
    );
    Ok(file)
}

fn send_items(mut file: File, format: ExportFormat, pages: &Pages) -> Result<u64> {
    let format = match format {
        ExportFormat::DynamoDbJson => Format::DynamoDbJson,
        ExportFormat::Ion => Format::Ion,
    };
    // An export does not name its key. Only formats without types need it.
    let partition_key = KeyAttribute { name: String::new(), scalar_type: ScalarType::S };
    let keys = TableKeys {
        key_schema: KeySchema { partition_key, sort_key: None },
        attribute_definitions: Vec::new(),
    };
    file.rewind()?;
    let (mut rows, mut count) = (stator_exchange::read(file, &keys, ReadOptions::new(format))?, 0);
    loop {
        let page: Vec<_> =
            rows.by_ref().take(PAGE_ITEMS).map(|row| Ok(row?.item?)).collect::<Result<_>>()?;
        count += page.len() as u64;
        if page.is_empty() || blocking::send(pages, page).is_err() {
            return Ok(count);
        }
    }
}
