//! Stores the resource policies of tables and streams.

use stator_catalog::options::TableOptions;
use stator_catalog::options::policies::{PolicyChange, PolicyOutcome, check_size, has_resource};
use stator_catalog::records::TableRecord;
use stator_model::Result;
use stator_model::api::UpdateTable;
use stator_proto::policy::iam;
use stator_server_data::context::CallContext;

use super::TableOperations;

impl TableOperations {
    /// Checks that a policy is valid, and that no node would ignore it.
    pub(super) async fn check_policy(&self, text: &str, cx: &CallContext) -> Result<()> {
        iam::check_for_resource(text, self.status.security.is_some())?;
        self.service.await_policy_format("Resource policies", cx).await
    }

    /// Puts or deletes a policy.
    pub async fn change_policy(
        &self,
        table_name: &str,
        change: &PolicyChange,
        cx: &CallContext,
    ) -> Result<PolicyOutcome> {
        if let Some(text) = &change.text {
            self.check_policy(text, cx).await?;
        }
        let mut outcome = PolicyOutcome::OtherRevision;
        let options = |record: &TableRecord| {
            let mut options = TableOptions::of(record)?;
            outcome = change.apply(&mut options.policies, self.clock.wall_ms());
            options.policies.retain(|resource, _| has_resource(record, resource));
            check_size(&options.policies)?;
            options.to_json().map(Some)
        };
        let update = UpdateTable { table_name: table_name.to_owned(), ..UpdateTable::default() };
        let record = self.change_table(&update, options, cx).await?;
        self.complete(&record, cx).await;
        self.await_table_upload(cx).await;
        Ok(outcome)
    }
}
