//! Translates the operations on contributor insights.

use serde_json::{Value, json};
use stator_model::api::OperationKind;
use stator_model::policy::{Need, Resource};
use stator_model::{Error, Result};
use stator_server_control::insights::operations::{InsightsTarget, ListInsights, UpdateInsights};
use stator_server_control::tables::TableOperations;
use stator_server_data::context::CallContext;
use stator_server_entry::Scope;

use super::answer::without_nulls;
use super::capacity::seconds;
use super::fields::Fields;

/// The only mode. Stator throttles tables, never single keys.
const MODE: &str = "ACCESSED_AND_THROTTLED_KEYS";
const PAGE_MAX: usize = 100;

/// A request about contributor insights.
#[derive(Debug)]
pub(super) enum InsightsCall {
    Describe(InsightsTarget),
    Update(UpdateInsights),
    List(ListInsights),
}

impl InsightsCall {
    /// `None` if the operation is of another kind.
    ///
    /// # Errors
    /// `ValidationException` for a mode that Stator lacks.
    pub(super) fn read(kind: OperationKind, fields: &mut Fields<'_>) -> Result<Option<Self>> {
        let target = |fields: &mut Fields<'_>| InsightsTarget {
            table_name: fields.table_name(),
            index_name: fields.text("IndexName").unwrap_or_default(),
        };
        Ok(Some(match kind {
            OperationKind::DescribeContributorInsights => Self::Describe(target(fields)),
            OperationKind::UpdateContributorInsights => {
                if let Some(mode) = fields.text("ContributorInsightsMode").filter(|it| it != MODE) {
                    return Err(Error::validation(format!(
                        "Stator does not support the mode {mode}"
                    )));
                }
                let is_enabled = fields.is("ContributorInsightsAction", "ENABLE");
                Self::Update(UpdateInsights { target: target(fields), is_enabled })
            }
            OperationKind::ListContributorInsights => {
                let limit = fields.number("MaxResults").filter(|limit| *limit > 0);
                let limit = limit.map_or(PAGE_MAX, |limit| limit as usize);
                let after = fields.text("NextToken").unwrap_or_default();
                Self::List(ListInsights { table_name: fields.text("TableName"), after, limit })
            }
            _ => return Ok(None),
        }))
    }

    /// What this call of `kind` is about.
    pub(super) fn scope(&self, kind: OperationKind) -> Scope<'_> {
        let InsightsTarget { table_name, index_name } = match self {
            Self::Describe(target) | Self::Update(UpdateInsights { target, .. }) => target,
            Self::List(list) => return Scope::of_table(list.table_name.as_deref()),
        };
        if index_name.is_empty() {
            return Scope::of_table(Some(table_name));
        }
        let resource = Resource::Index(table_name, index_name);
        Scope::Needs(vec![Need { resource, ..kind.need(None) }.into()])
    }

    pub(super) async fn answer(
        &self,
        tables: &TableOperations,
        cx: &CallContext,
    ) -> Result<Vec<u8>> {
        let answer = match self {
            Self::Describe(target) => {
                let switch = tables.describe_insights(target, cx).await?;
                let mut answer = summary(target, switch.is_some_and(|it| it.is_enabled));
                if let Some(switch) = switch {
                    answer["LastUpdateDateTime"] = seconds(switch.changed_ms);
                }
                answer
            }
            Self::Update(request) => {
                tables.update_insights(request, cx).await?;
                summary(&request.target, request.is_enabled)
            }
            Self::List(request) => {
                let (page, next_token) = tables.list_insights(request, cx).await?;
                let page: Value = page.iter().map(|target| summary(target, true)).collect();
                without_nulls(
                    json!({"ContributorInsightsSummaries": page, "NextToken": next_token}),
                )
            }
        };
        Ok(answer.to_string().into_bytes())
    }
}

fn summary(target: &InsightsTarget, is_enabled: bool) -> Value {
    without_nulls(json!({
        "TableName": target.table_name,
        "ContributorInsightsStatus": if is_enabled { "ENABLED" } else { "DISABLED" },
        "IndexName": Some(&target.index_name).filter(|name| !name.is_empty()),
        "ContributorInsightsMode": is_enabled.then_some(MODE),
    }))
}
