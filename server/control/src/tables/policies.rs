//! Stores the resource policies of tables and streams.

use futures::future::BoxFuture;
use stator_catalog::options::TableOptions;
use stator_catalog::options::policies::{
    OF_TABLE, PolicyChange, PolicyOutcome, check_size, has_resource,
};
use stator_catalog::records::TableRecord;
use stator_model::Result;
use stator_model::api::UpdateTable;
use stator_proto::policy::iam;
use stator_server_data::context::CallContext;

use super::TableOperations;

/// Logs the actions that AWS would refuse in the stored policy of a table or one of its streams.
pub(super) fn warn_of_actions(table: &str, resource: &str, text: &str) {
    let is_of_stream = resource != OF_TABLE;
    let actions = Vec::from_iter(iam::misplaced_actions(text, is_of_stream)).join(", ");
    if !actions.is_empty() {
        let (kind, effect) = match is_of_stream {
            true => ("stream", "they have no effect"),
            false => ("table", "an Allow of them has no effect"),
        };
        tracing::warn!(table, "AWS refuses {actions} in the policy of a {kind}, and {effect}");
    }
}

impl TableOperations {
    /// Checks that a policy is valid, and that no node would ignore it.
    pub(super) async fn check_policy(&self, text: &str, cx: &CallContext) -> Result<()> {
        iam::check_for_resource(text, self.status.security.is_some())?;
        self.service.await_policy_format("Resource policies", cx).await
    }

    /// Puts or deletes a policy. Also returns the revision that it had before.
    pub fn change_policy<'a>(
        &'a self,
        table_name: &'a str,
        change: &'a PolicyChange,
        cx: &'a CallContext,
    ) -> BoxFuture<'a, Result<(PolicyOutcome, Option<u64>)>> {
        Box::pin(async move {
            if let Some(text) = &change.text {
                self.check_policy(text, cx).await?;
            }
            let (mut outcome, mut before) = (PolicyOutcome::OtherRevision, None);
            let options = |record: &TableRecord| {
                let mut options = TableOptions::of(record)?;
                before = options.policies.get(&change.resource).map(|it| it.revision);
                outcome = change.apply(&mut options.policies, self.clock.wall_ms());
                options.policies.retain(|resource, _| has_resource(record, resource));
                check_size(&options.policies)?;
                options.to_json().map(Some)
            };
            let update =
                UpdateTable { table_name: table_name.to_owned(), ..UpdateTable::default() };
            let record = self.change_table(&update, options, cx).await?;
            self.complete(&record, cx).await;
            self.await_table_upload(cx).await;
            if let (Some(text), PolicyOutcome::Done(_)) = (&change.text, outcome) {
                warn_of_actions(table_name, &change.resource, text);
            }
            Ok((outcome, before))
        })
    }
}
