//! Checks both tables, creates the target, and writes the plan. All refusals come before the first write to either table.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use stator_client::{CallError, Client, Pause, RetryPolicy};
use stator_model::ErrorCode;
use tokio::time::Instant;

use super::copy::SEGMENT;
use super::description::Description;
use super::entries::{PLAN, Plan, Stage};
use super::pace::Pacer;
use super::table::{Side, Table};
use super::{Failure, Migration};
use crate::reader;
use crate::state::Entry;

/// For a new table or stream.
const ACTIVATION_TIMEOUT: Duration = Duration::from_secs(900);

/// Returns the plan, the source and the target.
pub(super) async fn run(
    migration: &Migration,
    plan: Option<Entry<Plan>>,
) -> Result<(Entry<Plan>, Table, Table)> {
    let table = |client: &Arc<Client>, name: &str, side| Table {
        client: Arc::clone(client),
        name: name.to_owned(),
        side,
        pacer: None,
        progress: migration.progress.clone(),
    };
    let mut source = table(&migration.source, &migration.source_table, Side::Source);
    let target = table(&migration.target, &migration.table, Side::Target);
    // A mistyped endpoint should not be retried for minutes.
    let hasty =
        Arc::new(Client { retry_policy: RetryPolicy::Short, ..Client::clone(&source.client) });
    let described = table(&hasty, &source.name, Side::Source).describe().await?;
    let existing = target.describe().await?;
    if let Some(plan) = &plan {
        plan.value.check(described.as_ref(), existing.as_ref())?;
    }
    let Some(described) = described else {
        let Client { name: endpoint, region, .. } = &*source.client;
        bail!(Failure(format!("{endpoint} has no table {} in {region}", source.name)));
    };
    source.pacer = Some(Arc::new(Pacer::new(migration.read_rate, described.read_capacity())));
    let estimate = described.item_count.filter(|items| *items > 0);
    migration.progress.send_modify(|progress| progress.estimated_items = estimate);
    let plan = match plan {
        Some(plan) => plan,
        None => Box::pin(begin(migration, &source, &described, &target, existing)).await?,
    };
    Ok((plan, source, target))
}

async fn begin(
    migration: &Migration,
    source: &Table,
    described: &Description,
    target: &Table,
    existing: Option<Description>,
) -> Result<Entry<Plan>> {
    let name = &source.name;
    if let Some(existing) = &existing {
        described.check_target(existing, &source.client.region)?;
    }
    if described.stream_arn().is_none() && !migration.enable_stream {
        bail!(Failure(format!(
            "the source table {name} has no stream: enable one, or add --enable-stream"
        )));
    }
    // These checkpoints belong to the tables of an earlier plan.
    let has_copied = !migration.state.list::<IgnoredAny>(SEGMENT).await?.is_empty();
    if has_copied || reader::status(&migration.state).await?.is_some() {
        bail!(Failure("the migration was only partly deleted: delete it again".to_owned()));
    }
    // The switch needs this permission, and should not be the first to miss it.
    source.ttl_attribute().await?;
    let mut notes = Vec::new();
    if existing.is_some() {
        notes.push("the target table existed, and keeps its indexes and settings".to_owned());
    } else {
        let tags = match tags(&source.client, described).await {
            Ok(tags) => tags,
            Err(CallError::Refused(error)) if !error.code.is_retryable() => {
                let code = error.code.as_str();
                notes.push(format!("not carried over: tags, which cannot be read ({code})"));
                Vec::new()
            }
            Err(error) => return Err(source.failure("ListTagsOfResource", error)),
        };
        let request = described.creation(&target.name, &tags);
        let created = target.client.change("CreateTable", &request).await;
        created.with_context(|| format!("cannot create the target table {}", target.name))?;
    }
    let created = Box::pin(active(target)).await?;
    described.check_target(&created, &source.client.region)?;
    Box::pin(check_unused(target)).await?;
    let lacks = described.settings_beyond(&created, &source.client.region, true);
    notes.extend((!lacks.is_empty()).then(|| format!("not carried over: {}", lacks.join(", "))));
    let plan = Plan {
        stage: Stage::Copying,
        source_table: name.clone(),
        source: described.identity(),
        stream_arn: Box::pin(stream(migration, source, described)).await?,
        table: target.name.clone(),
        target: created.identity(),
        keys: described.key_names(),
        segments: migration.segments,
        noted_at: migration.now(),
        notes,
        has_enabled_stream: described.stream_arn().is_none(),
        comparison: None,
    };
    let version = migration.state.swap(PLAN, None, &plan).await?;
    let version = version.context("another process has begun the migration")?;
    if migration.finish {
        migration.request_finish().await?;
    }
    Ok(Entry { name: PLAN.to_owned(), version, value: plan })
}

pub(super) async fn tags(
    client: &Client,
    described: &Description,
) -> Result<Vec<Value>, CallError> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Answer {
        #[serde(default)]
        tags: Vec<Value>,
        next_token: Option<String>,
    }
    let (mut tags, mut request) = (Vec::new(), json!({"ResourceArn": described.table_arn}));
    loop {
        let answer: Answer = client.read("ListTagsOfResource", &request).await?;
        tags.extend(answer.tags);
        let Some(token) = answer.next_token else { return Ok(tags) };
        request = json!({"ResourceArn": described.table_arn, "NextToken": token});
    }
}

async fn active(table: &Table) -> Result<Description> {
    let (mut pause, deadline) = (Pause::default(), Instant::now() + ACTIVATION_TIMEOUT);
    loop {
        let described = table.describe().await?;
        if let Some(described) = described.filter(|table| table.table_status == "ACTIVE") {
            return Ok(described);
        }
        ensure!(Instant::now() < deadline, "the table {} has not become active", table.name);
        pause.wait().await;
    }
}

async fn check_unused(target: &Table) -> Result<()> {
    let name = &target.name;
    let mut scan = target.scan(0, 1, None);
    while let Some(page) = target.next_page(&mut scan).await? {
        if !page.items.is_empty() {
            bail!(Failure(format!(
                "the target table {name} has items, which the migration would overwrite or delete: \
                 name an empty or a new table"
            )));
        }
    }
    if target.ttl_attribute().await?.is_some() {
        bail!(Failure(format!(
            "the target table {name} has TTL on: turn it off, and the migration turns it on at the switch"
        )));
    }
    Ok(())
}

/// The ARN of the source's stream, once that records every change.
async fn stream(migration: &Migration, source: &Table, described: &Description) -> Result<String> {
    let arn = if let Some(arn) = described.stream_arn() {
        arn.to_owned()
    } else {
        let stream = json!({"StreamEnabled": true, "StreamViewType": "NEW_IMAGE"});
        let request = json!({"TableName": source.name, "StreamSpecification": stream});
        source.call::<Value>("UpdateTable", &request).await?;
        let updated = active(source).await?;
        updated.stream_arn().context("the source has not enabled its stream")?.to_owned()
    };
    let (mut pause, deadline) = (Pause::default(), Instant::now() + ACTIVATION_TIMEOUT);
    let request = json!({"StreamArn": arn, "Limit": 1});
    loop {
        let answer = migration.source_streams.read::<Value>("DescribeStream", &request).await;
        let answer = match answer {
            // The stream's other consumers share its limit of ten such calls a second.
            Err(error) if error.has_code(ErrorCode::LimitExceededException) => Value::Null,
            answer => answer.map_err(|error| source.failure("DescribeStream", error))?,
        };
        if answer.pointer("/StreamDescription/StreamStatus").is_some_and(|it| it == "ENABLED") {
            return Ok(arn);
        }
        ensure!(Instant::now() < deadline, "the source's stream has not become enabled");
        pause.wait().await;
    }
}
