//! UpdateContributorInsights, DescribeContributorInsights and ListContributorInsights. They store and answer the setting.
//! The admin API reports the keys.

use bytes::Bytes;
use stator_catalog::message::ControlOperation;
use stator_model::error::ApiError;
use stator_model::operations::{
    ContributorInsights, DescribeContributorInsightsRequest, ListContributorInsightsRequest,
    ListContributorInsightsResponse, Operation, UpdateContributorInsightsRequest,
};
use stator_tables::settings_plan::{insights_of, insights_summaries};
use stator_throughput::hot_keys::rule_names;

use super::call::Gate;
use super::request::{change_table, described_table, newest_catalog};

pub(super) async fn update(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = UpdateContributorInsightsRequest::parse(gate.body())?;
    let message = ControlOperation::UpdateContributorInsights;
    change_table(gate, Operation::UpdateContributorInsights, &request.table_name, message).await
}

pub(super) async fn describe(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = DescribeContributorInsightsRequest::parse(gate.body())?;
    let (operation, given) = (Operation::DescribeContributorInsights, &request.table_name);
    let (_, table) = described_table(gate, operation, given, ApiError::table_not_found).await?;
    let index_name = request.index_name.as_deref();
    let mut insights = insights_of(&table, index_name)?;
    let rules = rule_names(&table, index_name.and_then(|name| table.index(name)));
    insights.contributor_insights_rule_list = rules.into_iter().map(|(_, name)| name).collect();
    Ok(insights.to_json().into())
}

/// Answers ListContributorInsights. The token names the table and the index after which the page begins, in the order of names.
pub(super) async fn list(gate: &Gate<'_>) -> Result<Bytes, ApiError> {
    let request = ListContributorInsightsRequest::parse(gate.body())?;
    let call = gate.authorize(Operation::ListContributorInsights.action(), "*")?;
    newest_catalog(&call).await?;
    let state = call.database.cluster.catalog().current();
    let tables = match &request.table_name {
        None => state.tables.values().filter(|table| !table.row.is_hidden()).cloned().collect(),
        Some(given) => {
            let name = gate.table_name(given)?;
            let table = state.tables.get(name);
            vec![table.cloned().ok_or_else(|| ApiError::table_not_found(name))?]
        }
    };
    let after = request.next_token.as_deref().unwrap_or_default();
    let mut rest = tables
        .iter()
        .flat_map(|table| insights_summaries(table))
        .filter(|summary| after.is_empty() || token(summary).as_str() > after);
    let page: Vec<ContributorInsights> = rest.by_ref().take(request.page_length()).collect();
    let next_token = rest.next().and_then(|_| page.last().map(token));
    Ok(ListContributorInsightsResponse { contributor_insights_summaries: page, next_token }
        .to_json()
        .into())
}

/// The token for this entry: table and index. Tokens sort like the list, because a space sorts before every character
/// of a name.
fn token(summary: &ContributorInsights) -> String {
    let index = summary.index_name.as_deref().unwrap_or_default();
    format!("{} {index}", summary.table_name)
}
