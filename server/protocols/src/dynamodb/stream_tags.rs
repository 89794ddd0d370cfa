//! Translates TagResource, UntagResource and ListTagsOfResource with the ARN of a stream.

use serde_json::{Value, json};
use stator_model::Result;
use stator_model::api::{OperationKind, Request};
use stator_model::policy::{Need, Parameters, Resource};
use stator_model::shape::Document;
use stator_model::stream::StreamArn;
use stator_server_control::tables::TableOperations;
use stator_server_control::tags::name_missing_arn;
use stator_server_data::context::CallContext;
use stator_server_entry::Scope;

use super::fields::Fields;
use super::tags;

/// A request about the tags of a stream.
#[derive(Debug)]
pub(super) struct StreamTagsCall {
    pub(super) arn: String,
    /// The same request for the stream's table.
    pub(super) request: Request,
}

/// The ARN in a request about tags, if it is that of a stream.
pub(super) fn arn_in(kind: OperationKind, fields: &Fields<'_>) -> Option<String> {
    use OperationKind::{ListTagsOfResource, TagResource, UntagResource};
    if !matches!(kind, TagResource | UntagResource | ListTagsOfResource) {
        return None;
    }
    let Document::Text(arn) = fields.get("ResourceArn")? else { return None };
    let (_, is_of_stream) = tags::table_of(arn).ok()?;
    is_of_stream.then(|| arn.to_string())
}

impl StreamTagsCall {
    pub(super) fn scope(&self) -> Scope<'_> {
        let resource = Resource::Stream(self.request.table_name());
        let need = Need { resource, ..self.request.kind().need(None) };
        Scope::Needs(vec![need.with(Parameters::StreamTags(&self.arn, &self.request))])
    }

    /// Executes the request and writes the answer.
    pub(super) async fn answer(
        &self,
        tables: &TableOperations,
        cx: &CallContext,
    ) -> Result<Vec<u8>> {
        let label = self.arn.rsplit('/').next().unwrap_or_default().to_owned();
        let stream = &StreamArn { table_name: self.request.table_name().to_owned(), label };
        let answer = match &self.request {
            Request::TagResource(it) => {
                tables.tag_stream(stream, &it.tags, cx).await.map(|()| Vec::new())
            }
            Request::UntagResource(it) => {
                tables.untag_stream(stream, &it.tag_keys, cx).await.map(|()| Vec::new())
            }
            _ => tables.stream_tags(stream, cx).await.map(|tags| {
                let tags = tags.iter().map(|(key, value)| json!({"Key": key, "Value": value}));
                json!({"Tags": Value::from_iter(tags)}).to_string().into_bytes()
            }),
        };
        answer.map_err(|error| name_missing_arn(error, &self.arn))
    }
}
