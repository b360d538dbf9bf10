//! Planning changes of tags, contributor insights and resource policies. Pure.

use std::collections::BTreeMap;

use stator_catalog::rows::{ClusterRow, InsightsRow, TableRow};
use stator_catalog::{CatalogState, Table};
use stator_core::change::{Change, change_of};
use stator_formats::{FormatLevel, needs_level};
use stator_model::error::{ApiError, ErrorCode};
use stator_model::operations::{
    ContributorInsights, ContributorInsightsMode, ContributorInsightsStatus, NO_POLICY,
    PutResourcePolicyRequest, ResourceArn, ResourcePolicyRequest, ResourcePolicyResponse,
    TagResourceRequest, UntagResourceRequest, UpdateContributorInsightsRequest, merge_tags,
    other_revision, policy_not_found, tagged_resource_not_found,
};
use stator_model::table::Tag;

use super::describe::seconds;
use super::plan::{Planner, find};
use super::unsupported::UnsupportedSettings;

impl Planner<'_> {
    /// Plans TagResource for a table or stream, from the request's JSON `body`.
    pub fn tag(self, body: &[u8], state: &CatalogState) -> Result<Change, ApiError> {
        let request = TagResourceRequest::parse(body)?;
        let (table, label) = tagged(state, &request.resource_arn)?;
        let merged = merge_tags(&listed_tags(table, label), &request.tags)?;
        let tags = merged.into_iter().map(|tag| (tag.key, tag.value)).collect();
        Ok(with_tags(&table.row, label, tags))
    }

    /// Plans UntagResource for a table or stream, from the request's JSON `body`.
    pub fn untag(self, body: &[u8], state: &CatalogState) -> Result<Change, ApiError> {
        let request = UntagResourceRequest::parse(body)?;
        let (table, label) = tagged(state, &request.resource_arn)?;
        let mut tags = tags_of(&table.row, label);
        tags.retain(|key, _| !request.tag_keys.contains(key));
        Ok(with_tags(&table.row, label, tags))
    }

    /// Plans UpdateContributorInsights for a table or global index, from the request's JSON `body`.
    pub fn contributor_insights(
        self,
        body: &[u8],
        state: &CatalogState,
    ) -> Result<Change, ApiError> {
        let request = UpdateContributorInsightsRequest::parse(body)?;
        let table = find(state, &request.table_name)?;
        let index_name = request.index_name.as_deref();
        check_index(table, index_name)?;
        let mut row = table.row.clone();
        let key = index_name.unwrap_or_default().to_owned();
        let held = row.settings.contributor_insights.get(&key);
        let held_mode = held.map(mode_of).unwrap_or_default();
        let mode = match (request.mode, request.enable) {
            (Some(mode), _) => mode,
            // Without a mode the first mode of tables applies, whatever the mode was before.
            (None, true) => ContributorInsightsMode::default(),
            (None, false) => held_mode,
        };
        let was_enabled = held.is_some_and(|held| held.enabled);
        if request.enable == was_enabled && (!was_enabled || mode == held_mode) {
            return Ok(Change {
                answer: summary(&row, index_name).to_json().into(),
                ..Change::default()
            });
        }
        let setting = InsightsRow {
            enabled: request.enable,
            changed_millis: self.now_millis,
            throttled_keys_only: mode == ContributorInsightsMode::ThrottledKeys,
        };
        row.settings.contributor_insights.insert(key, setting);
        let answer = ContributorInsights {
            contributor_insights_status: match request.enable {
                true => ContributorInsightsStatus::Enabling,
                false => ContributorInsightsStatus::Disabling,
            },
            ..summary(&row, index_name)
        };
        Ok(change_of(&row, answer.to_json()))
    }

    /// Whether resource policies take effect.
    /// Below the format level for policies, `dev` stores them without effect, and `serve` refuses them.
    pub(super) fn enforces_policies(self, state: &CatalogState) -> Result<bool, ApiError> {
        let level = state.formats.level;
        if level < FormatLevel::ACCESS && self.unsupported_settings == UnsupportedSettings::Refuse {
            return Err(needs_level("a ResourcePolicy", FormatLevel::ACCESS, level));
        }
        Ok(level >= FormatLevel::ACCESS)
    }

    /// Plans PutResourcePolicy for a table or stream, from the request's JSON `body`.
    pub fn put_policy(
        self,
        body: &[u8],
        state: &CatalogState,
        cluster: &ClusterRow,
    ) -> Result<Change, ApiError> {
        let request = PutResourcePolicyRequest::parse(body)?;
        let (table, stream_label) = resource(state, cluster, &request.resource_arn)?;
        let mut row = table.row.clone();
        let is_enforced = self.enforces_policies(state)?;
        let held = row.settings.resource_policies.get(stream_label);
        let revision = held.map(|(_, revision)| *revision);
        let resource = resource_name(&row, stream_label, &request.resource_arn);
        check_revision(request.expected_revision_id.as_deref(), revision, &resource)?;
        // The same policy keeps its revision.
        let next = match held {
            Some((policy, revision)) if *policy == request.policy => *revision,
            _ => self.now_millis.max(revision.map_or(0, |held| held + 1)),
        };
        row.settings.set_policy(stream_label, request.policy, next, is_enforced);
        if row == table.row {
            return Ok(Change { answer: revision_body(revision).into(), ..Change::default() });
        }
        Ok(change_of(&row, revision_body(Some(next))))
    }

    /// Plans DeleteResourcePolicy from the request's JSON `body`. Nothing changes if the resource has no policy.
    pub fn delete_policy(
        self,
        body: &[u8],
        state: &CatalogState,
        cluster: &ClusterRow,
    ) -> Result<Change, ApiError> {
        let request = ResourcePolicyRequest::parse(body)?;
        let (table, stream_label) = resource(state, cluster, &request.resource_arn)?;
        let mut row = table.row.clone();
        let revision = row.settings.remove_policy(stream_label);
        let resource = resource_name(&row, stream_label, &request.resource_arn);
        check_revision(request.expected_revision_id.as_deref(), revision, &resource)?;
        if revision.is_none() {
            return Ok(Change { answer: revision_body(None).into(), ..Change::default() });
        }
        Ok(change_of(&row, revision_body(revision)))
    }
}

/// The tags of a stream, or of the table itself for the empty label.
pub fn listed_tags(table: &Table, stream_label: &str) -> Vec<Tag> {
    tags_of(&table.row, stream_label).into_iter().map(|(key, value)| Tag { key, value }).collect()
}

/// The answer of DescribeContributorInsights, for the table or one of its indexes.
///
/// # Errors
/// ResourceNotFoundException for an unknown index.
pub fn insights_of(
    table: &Table,
    index_name: Option<&str>,
) -> Result<ContributorInsights, ApiError> {
    check_index(table, index_name)?;
    let settings = &table.row.settings.contributor_insights;
    let held = settings.get(index_name.unwrap_or_default());
    Ok(ContributorInsights {
        last_update_date_time: held.map(|held| seconds(held.changed_millis)),
        ..summary(&table.row, index_name)
    })
}

/// The entries of the table and its indexes in the answer of ListContributorInsights: those that are enabled.
pub fn insights_summaries(table: &Table) -> Vec<ContributorInsights> {
    table
        .row
        .settings
        .contributor_insights
        .iter()
        .filter(|(_, held)| held.enabled)
        .map(|(name, _)| summary(&table.row, (!name.is_empty()).then_some(name.as_str())))
        .collect()
}

/// The answer of GetResourcePolicy for the table or one of its streams. `parts` are those of `arn`.
///
/// # Errors
/// ResourceNotFoundException for a stream that the table never had, PolicyNotFoundException.
pub fn policy_of(
    table: &Table,
    arn: &str,
    parts: ResourceArn<'_>,
) -> Result<ResourcePolicyResponse, ApiError> {
    let stream_label = policy_key(table, parts)?;
    let held = table.row.settings.resource_policies.get(stream_label);
    let (policy, revision) = held.ok_or_else(|| policy_not_found(arn))?;
    Ok(ResourcePolicyResponse {
        policy: Some(policy.clone()),
        revision_id: Some(revision.to_string()),
    })
}

fn tags_of(row: &TableRow, stream_label: &str) -> BTreeMap<String, String> {
    match stream_label {
        "" => row.tags.clone(),
        label => row.settings.stream_tags(label),
    }
}

fn with_tags(row: &TableRow, stream_label: &str, tags: BTreeMap<String, String>) -> Change {
    let mut row = row.clone();
    match stream_label {
        "" => row.tags = tags,
        label => row.settings.set_stream_tags(label, &tags),
    }
    change_of(&row, Vec::new())
}

fn mode_of(row: &InsightsRow) -> ContributorInsightsMode {
    match row.throttled_keys_only {
        true => ContributorInsightsMode::ThrottledKeys,
        false => ContributorInsightsMode::AccessedAndThrottledKeys,
    }
}

fn summary(row: &TableRow, index_name: Option<&str>) -> ContributorInsights {
    let key = index_name.unwrap_or_default();
    let held = row.settings.contributor_insights.get(key);
    ContributorInsights {
        table_name: row.name.clone(),
        index_name: index_name.map(str::to_owned),
        contributor_insights_rule_list: Vec::new(),
        contributor_insights_status: match held.is_some_and(|held| held.enabled) {
            true => ContributorInsightsStatus::Enabled,
            false => ContributorInsightsStatus::Disabled,
        },
        last_update_date_time: None,
        contributor_insights_mode: held.map(mode_of),
    }
}

fn check_index(table: &Table, index_name: Option<&str>) -> Result<(), ApiError> {
    let Some(name) = index_name else {
        return Ok(());
    };
    if table.row.global_secondary_indexes().any(|index| index.name == name) {
        return Ok(());
    }
    Err(ApiError::new(
        ErrorCode::ResourceNotFoundException,
        format!(
            "Requested resource not found: Index: {name} not found for table: {}",
            table.row.name
        ),
    ))
}

/// The table that a tag operation names, and the label of its stream or an empty text.
///
/// # Errors
/// A missing resource has another text here than elsewhere.
fn tagged<'a, 'b>(state: &'a CatalogState, arn: &'b str) -> Result<(&'a Table, &'b str), ApiError> {
    let table = ResourceArn::parse(arn).and_then(|arn| state.tables.get(arn.table.table_name));
    // A table that is being restored has no tags yet.
    table
        .filter(|table| table.row.extras.loading.is_none())
        .and_then(|table| Some((&**table, table.part_named(arn)?)))
        .ok_or_else(|| tagged_resource_not_found(arn))
}

/// The table that a policy operation names, and the key of the policy in its row.
fn resource<'a, 'b>(
    state: &'a CatalogState,
    cluster: &ClusterRow,
    arn: &'b str,
) -> Result<(&'a Table, &'b str), ApiError> {
    let parts = ResourceArn::own(arn, &cluster.region, &cluster.account_id)?;
    let table = find(state, parts.table.table_name)?;
    Ok((table, policy_key(table, parts)?))
}

/// The key of a policy in the table's row: the label of a stream, or the empty text for the table itself.
fn policy_key<'a>(table: &Table, parts: ResourceArn<'a>) -> Result<&'a str, ApiError> {
    let label = parts.stream_label;
    if label.is_empty() || table.has_stream(label) {
        return Ok(label);
    }
    Err(ApiError::new(
        ErrorCode::ResourceNotFoundException,
        format!(
            "Requested resource not found: Stream: {label} not found for Table: {}",
            table.row.name
        ),
    ))
}

/// Checks that the policy has the revision that the caller expects. `refuse` gets the expected and the present revision.
fn check_revision(
    expected: Option<&str>,
    held: Option<u64>,
    resource: &str,
) -> Result<(), ApiError> {
    let held = held.map(|revision| revision.to_string());
    match (expected, held.as_deref()) {
        (None, _) | (Some(NO_POLICY), None) => Ok(()),
        (Some(expected), held) if held == Some(expected) => Ok(()),
        (Some(expected), held) => Err(other_revision(expected, held, resource)),
    }
}

/// Returns how a refusal names the owner of a policy: the table, or the stream with that label.
fn resource_name(row: &TableRow, stream_label: &str, arn: &str) -> String {
    match stream_label {
        "" => format!("table {}", row.name),
        _ => format!("stream {arn}"),
    }
}

fn revision_body(revision: Option<u64>) -> Vec<u8> {
    ResourcePolicyResponse {
        policy: None,
        revision_id: revision.map(|revision| revision.to_string()),
    }
    .to_json()
}
