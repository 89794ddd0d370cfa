//! Contributor insights: whether nodes sample the keys of a table, for the console.

use serde_json::{Value, json};
use stator_catalog::records::TableRecord;
use stator_model::api::{OperationKind, UpdateTable};
use stator_model::policy::{Need, Resource};
use stator_model::{Error, ErrorKind, Result};

use super::capacity::seconds;
use super::fields::Fields;
use super::options::Options;
use crate::activity::insights::{Switch, switches};
use crate::context::CallContext;
use crate::parts::NodeParts;

/// The only mode. Stator throttles tables, never single keys.
const MODE: &str = "ACCESSED_AND_THROTTLED_KEYS";
const PAGE_MAX: usize = 100;

/// A request about contributor insights.
#[derive(Debug)]
pub(super) struct InsightsCall {
    pub(super) table_name: Option<String>,
    /// Empty for the table itself.
    index_name: String,
    work: Work,
}

#[derive(Debug)]
enum Work {
    Describe,
    Switch(bool),
    List { after: String, limit: usize },
}

impl InsightsCall {
    /// `None` if the operation is of another kind.
    ///
    /// # Errors
    /// `ValidationException` for a mode that Stator lacks.
    pub(super) fn read(kind: OperationKind, fields: &mut Fields<'_>) -> Result<Option<Self>> {
        let work = match kind {
            OperationKind::DescribeContributorInsights => Work::Describe,
            OperationKind::UpdateContributorInsights => {
                if let Some(mode) = fields.text("ContributorInsightsMode").filter(|it| it != MODE) {
                    return Err(Error::validation(format!(
                        "Stator does not support the mode {mode}"
                    )));
                }
                Work::Switch(fields.is("ContributorInsightsAction", "ENABLE"))
            }
            OperationKind::ListContributorInsights => {
                let limit = fields.number("MaxResults").filter(|limit| *limit > 0);
                let limit = limit.map_or(PAGE_MAX, |limit| limit as usize);
                Work::List { after: fields.text("NextToken").unwrap_or_default(), limit }
            }
            _ => return Ok(None),
        };
        let (table_name, index_name) = (fields.text("TableName"), fields.text("IndexName"));
        Ok(Some(Self { table_name, index_name: index_name.unwrap_or_default(), work }))
    }

    /// The permission for this call of `kind`, if it is about an index.
    pub(super) fn need_of_index(&self, kind: OperationKind) -> Option<Need<'_>> {
        let table = self.table_name.as_deref().filter(|_| !self.index_name.is_empty())?;
        Some(Need::new(kind.need(None).action, Resource::Index(table, &self.index_name)))
    }

    pub(super) async fn answer(&self, node: &NodeParts, cx: &CallContext) -> Result<Vec<u8>> {
        let (name, index) = (self.table_name.as_deref().unwrap_or_default(), &self.index_name);
        let answer = match &self.work {
            Work::Describe => {
                let table = node.tables.existing_table(name, cx).await?;
                self.check_index(&table)?;
                let switch = switches(&table).remove(index);
                let mut answer = summary(name, index, switch.is_some_and(|it| it.is_enabled));
                if let Some(switch) = switch {
                    answer["LastUpdateDateTime"] = json!(seconds(switch.changed_ms));
                }
                answer
            }
            Work::Switch(is_enabled) => {
                let switch = Switch { is_enabled: *is_enabled, changed_ms: node.clock.wall_ms() };
                let options = |table: &TableRecord| {
                    self.check_index(table)?;
                    let mut options = Options::of(table)?;
                    options.insights = switches(table);
                    options.insights.insert(index.clone(), switch);
                    options.to_json().map(Some)
                };
                let update = UpdateTable { table_name: name.to_owned(), ..UpdateTable::default() };
                let table = node.tables.change_table(&update, options, cx).await?;
                node.tables.complete(&table, cx).await;
                summary(name, index, *is_enabled)
            }
            Work::List { after, limit } => self.list(after, *limit, node, cx).await?,
        };
        Ok(answer.to_string().into_bytes())
    }

    /// Lists the tables and indexes that have insights enabled.
    async fn list(
        &self,
        after: &str,
        limit: usize,
        node: &NodeParts,
        cx: &CallContext,
    ) -> Result<Value> {
        let tables = match &self.table_name {
            Some(name) => vec![node.tables.existing_table(name, cx).await?.into()],
            None => node.service.read_tables(cx, |all| all.all().cloned().collect()).await?,
        };
        let enabled = tables.iter().flat_map(|table: &std::sync::Arc<TableRecord>| {
            let enabled = switches(table).into_iter().filter(|(_, switch)| switch.is_enabled);
            // A space sorts before all characters of a name.
            enabled.map(|(index, _)| {
                (format!("{} {index}", table.name), summary(&table.name, &index, true))
            })
        });
        let mut enabled = enabled.filter(|(token, _)| token.as_str() > after);
        let (tokens, page): (Vec<_>, Vec<_>) = enabled.by_ref().take(limit).unzip();
        let mut answer = json!({"ContributorInsightsSummaries": page});
        if enabled.next().is_some() {
            answer["NextToken"] = json!(tokens.last());
        }
        Ok(answer)
    }

    fn check_index(&self, table: &TableRecord) -> Result<()> {
        let name = &self.index_name;
        if name.is_empty() || table.settings.indexes.iter().any(|it| it.index.name == *name) {
            return Ok(());
        }
        let text = format!("Requested resource not found: Index {name} for table {}", table.name);
        Err(Error::new(ErrorKind::ResourceNotFound, text))
    }
}

fn summary(table: &str, index: &str, is_enabled: bool) -> Value {
    let status = if is_enabled { "ENABLED" } else { "DISABLED" };
    let mut summary = json!({"TableName": table, "ContributorInsightsStatus": status});
    if !index.is_empty() {
        summary["IndexName"] = index.into();
    }
    if is_enabled {
        summary["ContributorInsightsMode"] = MODE.into();
    }
    summary
}
