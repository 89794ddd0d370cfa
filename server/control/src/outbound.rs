//! Connects the trigger tasks of leaders to the node's HTTP client and to the table of failures.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use stator_catalog::settings::label;
use stator_catalog::triggers::{TriggerRecord, TriggerTarget};
use stator_model::api::Record;
use stator_model::schema::StreamView;
use stator_model::stream::StreamArn;
use stator_replicas::triggers::{
    AbandonedBatch, SendOutcome, TriggerReceiver, TriggerSource, TriggerTransport,
};
use stator_server_data::config::NodeConfig;
use stator_triggers::{Failure, FailureKind, Filter, Outbound, Source, Target};

use crate::tables::TableOperations;

#[derive(Clone)]
pub struct HttpTransport {
    pub outbound: Arc<Outbound>,
    pub tables: Arc<TableOperations>,
}

struct HttpReceiver {
    transport: HttpTransport,
    partition: TriggerSource,
    source: Source,
    target: Target,
    filter: Filter,
}

pub(crate) fn target_of(trigger: &TriggerRecord) -> Target {
    match trigger.target.clone() {
        TriggerTarget::Url(url) => Target::Url { url, secret: trigger.secret.clone() },
        TriggerTarget::Function(name) => Target::Function { name },
        TriggerTarget::Kinesis { stream_arn, has_microseconds } => {
            Target::Kinesis { stream_arn, in_microseconds: has_microseconds }
        }
    }
}

pub(crate) fn source_of(
    config: &NodeConfig,
    table_name: &str,
    trigger: &TriggerRecord,
    view: StreamView,
) -> Source {
    let label = label(trigger.stream.unwrap_or(trigger.created_ms));
    let arn = StreamArn { table_name: table_name.to_owned(), label };
    let stream_arn = arn.to_string();
    Source { table_name: arn.table_name, stream_arn, region: config.region.clone(), view }
}

impl TriggerTransport for HttpTransport {
    fn open(&self, partition: &TriggerSource) -> Result<Box<dyn TriggerReceiver>, String> {
        let TriggerSource { table_name, trigger, view, .. } = partition;
        Ok(Box::new(HttpReceiver {
            transport: self.clone(),
            partition: partition.clone(),
            source: source_of(&self.tables.config, table_name, trigger, *view),
            target: target_of(trigger),
            filter: Filter::parse(&trigger.filters)?,
        }))
    }
}

impl TriggerReceiver for HttpReceiver {
    fn accepts(&self, record: &Record) -> bool {
        self.filter.matches(&self.source, record)
    }

    fn send<'a>(&'a self, records: &'a [Record]) -> BoxFuture<'a, SendOutcome> {
        let Self { transport, partition, source, target, .. } = self;
        let reports = partition.trigger.reports_item_failures;
        let timeout = Duration::from_millis(partition.trigger.timeout_ms);
        Box::pin(async move {
            match transport.outbound.send(target, source, records, reports, timeout).await {
                Ok(()) => SendOutcome::Delivered,
                Err(Failure { delivered: 0, kind: FailureKind::Unavailable, message }) => {
                    SendOutcome::Unavailable(message)
                }
                Err(Failure { delivered, message, .. }) => {
                    SendOutcome::Failed { delivered, error: message }
                }
            }
        })
    }

    fn abandon<'a>(&'a self, batch: AbandonedBatch<'a>) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let stored = self.transport.tables.store_abandoned(&self.partition, batch).await;
            stored.map_err(|error| error.to_string())
        })
    }
}
