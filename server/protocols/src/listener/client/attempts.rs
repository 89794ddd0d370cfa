//! Identifies the attempts of a write over gRPC, so that they take effect once.

use stator_model::call::CallAttempt;
use stator_model::{Error, Result};
use stator_proto::metadata::{ATTEMPT, REQUEST_ID};
use stator_server_data::context::CallContext;
use stator_server_data::serve::retries::NamedAttempt;
use tonic::Extensions;
use tonic::metadata::MetadataMap;

use super::ClientService;
use crate::listener::grpc::MessageHash;

impl ClientService {
    /// Returns the value for [`CallContext::call`] of a write.
    ///
    /// # Errors
    /// The node is still starting, or cannot recognize this retry.
    pub(super) async fn identify(
        &self,
        operation: &str,
        extensions: &Extensions,
        metadata: &MetadataMap,
        cx: &CallContext,
    ) -> Result<Option<CallAttempt>> {
        let Some(hash) = extensions.get::<MessageHash>() else { return Ok(None) };
        let id = metadata.get(REQUEST_ID).map(|id| id.as_bytes()).unwrap_or_default();
        let number = metadata.get(ATTEMPT).and_then(|it| it.to_str().ok()?.parse::<u32>().ok());
        let attempt = NamedAttempt { id, number, operation, request: &hash.0 };
        let call = self.entry.identify(attempt, cx).await?;
        if call.is_none() && number != Some(1) {
            return Err(Error::uncertain(
                "An earlier attempt of this call may have been applied, so this one is refused: \
                 the cluster's format remembers no calls, or stator-request-id is invalid",
            ));
        }
        Ok(call)
    }
}
