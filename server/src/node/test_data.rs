//! Creates and empties the tables of a server for tests.

use futures::future::BoxFuture;
use stator_model::Result;
use stator_server_data::context::{Caller, REQUEST_TIME_MAX};
use stator_server_protocols::dynamodb::{Call, ClientInfo, Region};
use stator_server_protocols::listener::reset::reset;

use super::Node;

#[doc(hidden)]
impl Node {
    /// Empties the tables with these names, or all tables. Returns their names.
    pub fn reset(&self, names: Option<Vec<String>>) -> BoxFuture<'_, Result<Vec<String>>> {
        reset(&self.entry, names)
    }

    /// Runs a request in DynamoDB's JSON. The error is its message.
    pub fn call_json<'a>(
        &'a self,
        operation: &str,
        body: &'a str,
    ) -> BoxFuture<'a, Result<(), String>> {
        let call = Call::read(Some(&format!("DynamoDB_20120810.{operation}")), body.as_bytes());
        Box::pin(async move {
            let call = call.map_err(|refusal| refusal.message().to_owned())?;
            let cx = self.entry.context(Caller::Embedder, "init".into(), Some(REQUEST_TIME_MAX));
            let client = ClientInfo { host: "localhost", region: Region::new(None) };
            let answer = call.answer_boxed(&self.entry, client, body.len(), &cx).await;
            answer.map(drop).map_err(|refusal| refusal.message().to_owned())
        })
    }
}
