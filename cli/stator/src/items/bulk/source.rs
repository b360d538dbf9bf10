//! Where the items of a run come from: the archive, a file of an earlier run, or a Scan.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};
use stator_admin_api::{ItemVersion, VersionsRequest};
use stator_client::Client;
use stator_consumer::migration::{Scan, Segment};
use stator_model::expression::ConditionExpression;
use stator_model::{AttributeValue, Item};

use super::conflicts;
use super::goal::{Goal, Rule};
use super::image::Image;
use super::journal::{self, Records};
use super::merge::Fold;
use super::write::Writer;
use crate::config::Take;
use crate::items::key_of;
use crate::items::versions::{Versions, item_of};

/// What BatchGetItem takes.
pub(super) const BATCH_ITEMS_MAX: usize = 100;

/// The source that a command's flags name.
pub(super) enum Origin {
    Archive { from: Option<u64>, to: Option<u64>, filter: Option<ConditionExpression> },
    Journal(PathBuf),
    Conflicts(PathBuf, Option<Take>),
    Scan(Arc<Rule>),
}

impl Origin {
    /// Replaces the times of the flags with those that the run began with.
    pub(super) fn keep_period(&mut self, period: Option<[u64; 2]>) {
        if let (Self::Archive { from, to, .. }, Some([first, last])) = (self, period) {
            *from = Some(first);
            *to = Some(last);
        }
    }
}

/// One item of a run.
pub(super) struct Task {
    pub(super) key: Item,
    pub(super) goal: Goal,
    /// The item, if the source has just read it.
    pub(super) seen: Option<Item>,
}

pub(super) struct Batch {
    pub(super) tasks: Vec<Task>,
    /// From where the source continues after these tasks. `None` if it cannot tell.
    pub(super) position: Option<Value>,
}

type Goals<'a> = Box<dyn Iterator<Item = Result<(Item, Goal)>> + 'a>;

pub(super) enum Source<'a> {
    Archive(Box<Archive<'a>>),
    /// With the number of goals that were taken.
    File(Goals<'a>, usize),
    Scan(Scan<'a>, Arc<Rule>, &'a Writer<'a>),
}

impl<'a> Source<'a> {
    /// Opens the source behind `position`. It fails before any write if the archive has a gap, or if a line of a file is wrong.
    pub(super) async fn open(
        origin: Origin,
        admin: &'a Client,
        writer: &'a Writer<'a>,
        position: Option<Value>,
    ) -> Result<Self> {
        let table = writer.table;
        let file = |open: &dyn Fn() -> Result<Goals<'a>>| {
            open()?.try_for_each(|goal| goal.map(drop))?;
            let taken = position.clone().map_or(Ok(0), serde_json::from_value)?;
            Ok(Self::File(Box::new(open()?.skip(taken)), taken))
        };
        match origin {
            Origin::Archive { from, to, filter } => {
                let after = position.map(serde_json::from_value).transpose()?;
                let request = VersionsRequest { from, to, key: None, after };
                let mut versions =
                    Versions::new(admin, &table.name, &table.description.table_id, request);
                let unread = versions.next().await?.unwrap_or_default().into();
                Ok(Self::Archive(Box::new(Archive { versions, filter, unread, item: None })))
            }
            Origin::Journal(path) => file(&|| {
                let (header, records) = Records::open(&path)?;
                header.check(table)?;
                Ok(Box::new(journal::reverts(records)))
            }),
            Origin::Conflicts(path, take) => file(&|| {
                let lines = conflicts::read(&path, table)?;
                Ok(Box::new(lines.map(move |conflict| Ok(conflict?.decided(take)))))
            }),
            Origin::Scan(rule) => {
                let pacer = Some(&writer.reads);
                let segment =
                    Segment { table: &table.name, number: 0, total: 1, is_consistent: true, pacer };
                Ok(Self::Scan(Scan::new(segment, position), rule, writer))
            }
        }
    }

    /// Returns the first and the last millisecond of the changes, if they come from the archive.
    pub(super) fn period(&self) -> Option<[u64; 2]> {
        let Self::Archive(archive) = self else { return None };
        archive.versions.request.from.zip(archive.versions.request.to).map(Into::into)
    }

    /// Returns the next batch, which may be empty. `None` after the last.
    pub(super) async fn next(&mut self) -> Result<Option<Batch>> {
        match self {
            Self::Archive(archive) => archive.next().await,
            Self::File(goals, taken) => {
                let task = |goal: Result<_>| goal.map(|(key, goal)| Task { key, goal, seen: None });
                let tasks = goals.take(BATCH_ITEMS_MAX).map(task).collect::<Result<Vec<_>>>()?;
                *taken += tasks.len();
                Ok((!tasks.is_empty()).then(|| Batch { tasks, position: Some(json!(taken)) }))
            }
            Self::Scan(scan, rule, writer) => {
                let Some(page) = scan.next(writer.client).await? else { return Ok(None) };
                let task = |item: Item| {
                    let goal = Goal::Rule(Arc::clone(rule));
                    Ok(Task { key: key_of(&item, writer.table)?, goal, seen: Some(item) })
                };
                let selected = page.parse()?.into_iter().filter(|item| rule.selects(item));
                let tasks = selected.map(task).collect::<Result<_>>()?;
                Ok(Some(Batch { tasks, position: scan.position().cloned() }))
            }
        }
    }
}

/// Folds the versions of each item into one goal. It holds one page, however often an item has changed.
pub(super) struct Archive<'a> {
    versions: Versions<'a>,
    filter: Option<ConditionExpression>,
    unread: VecDeque<ItemVersion>,
    /// The item whose changes are being read: its key, and the position of its last version so far.
    item: Option<(Item, String, Fold)>,
}

impl Archive<'_> {
    async fn next(&mut self) -> Result<Option<Batch>> {
        let mut batch = Batch { tasks: Vec::new(), position: None };
        if self.unread.is_empty() {
            let Some(page) = self.versions.next().await? else {
                self.end_item(&mut batch);
                return Ok(batch.position.is_some().then_some(batch));
            };
            self.unread = page.into();
        }
        while batch.tasks.len() < BATCH_ITEMS_MAX
            && let Some(version) = self.unread.pop_front()
        {
            let image = version.item.as_deref().map(item_of).transpose()?;
            if version.is_start {
                self.end_item(&mut batch);
                self.item = Some((item_of(&version.key)?, version.position, Fold::new(image)));
                continue;
            }
            let (_, position, fold) =
                self.item.as_mut().context("the service sent a change without its item")?;
            let is_selected =
                self.filter.as_ref().is_none_or(|it| selects(it, &fold.newest, &image));
            fold.add(image, is_selected);
            *position = version.position;
        }
        Ok(Some(batch))
    }

    fn end_item(&mut self, batch: &mut Batch) {
        let Some((key, position, fold)) = self.item.take() else { return };
        batch.position = Some(json!(position));
        batch.tasks.extend(fold.finish().map(|(revert, is_conflict)| {
            let goal = if is_conflict { Goal::Conflict(revert) } else { Goal::Revert(revert) };
            Task { key, goal, seen: None }
        }));
    }
}

/// Whether the item before or after a change meets `filter`. Each also has the attributes `old` and `new`, where these exist.
fn selects(filter: &ConditionExpression, old: &Image, new: &Image) -> bool {
    let meets = |item: &Item| {
        let value = |name: &str| match name {
            "old" => old.clone().map(AttributeValue::M),
            "new" => new.clone().map(AttributeValue::M),
            _ => item.get(name).cloned(),
        };
        let read = filter
            .attributes()
            .into_iter()
            .filter_map(|name| Some((name.to_owned(), value(name)?)));
        filter.evaluate(Some(&read.collect()))
    };
    old.iter().chain(new).any(meets)
}
