//! The client with a scripted transport, and a clock that only advances when all tasks wait.

use std::collections::VecDeque;

use futures::TryStreamExt as _;
use futures::future::{BoxFuture, FutureExt as _, pending};
use stator_model::api::*;
use stator_model::error::Retry;
use stator_model::schema::{KeyAttribute, KeySchema, KeyType, TableDescription};
use stator_model::sync::Mutex;
use stator_model::{AttributeValue, EncodedItem, Error as ModelError, Item};

use super::*;
use crate::CallOptions;
use crate::retry::attempts::GRACE;

mod transactions;

/// How the scripted transport responds to one call.
#[expect(clippy::large_enum_variant, reason = "tests create only a few steps")]
pub(crate) enum Step {
    /// Returns this answer.
    Answer(Answer),
    /// Returns this error.
    Fail(ModelError),
    /// Never answers.
    Hang,
}

/// Answers calls from a script, and records them.
#[derive(Default)]
pub(crate) struct Script {
    steps: Mutex<VecDeque<Step>>,
    calls: Mutex<Vec<(Request, CallOptions)>>,
}

impl Script {
    pub(crate) fn new(steps: impl IntoIterator<Item = Step>) -> Arc<Self> {
        let steps = Mutex::new(steps.into_iter().collect());
        Arc::new(Self { steps, calls: Mutex::default() })
    }

    pub(crate) fn requests(&self) -> Vec<Request> {
        self.calls.lock().iter().map(|(request, _)| request.clone()).collect()
    }

    fn options(&self) -> Vec<CallOptions> {
        self.calls.lock().iter().map(|(_, options)| options.clone()).collect()
    }
}

impl Transport for Script {
    fn call<'a>(
        &'a self,
        request: &'a Request,
        options: CallOptions,
    ) -> BoxFuture<'a, stator_model::Result<Answer>> {
        self.calls.lock().push((request.clone(), options));
        let step = self.steps.lock().pop_front().expect("the script has no more steps");
        match step {
            Step::Answer(answer) => async move { Ok(answer) }.boxed(),
            Step::Fail(error) => async move { Err(error) }.boxed(),
            Step::Hang => pending().boxed(),
        }
    }
}

pub(crate) fn fail(kind: ErrorKind) -> Step {
    Step::Fail(ModelError::new(kind, "scripted"))
}

fn written() -> Step {
    Step::Answer(Answer::PutItem(PutItemAnswer::default()))
}

fn found() -> Step {
    Step::Answer(Answer::GetItem(GetItemAnswer { item: None }))
}

pub(crate) fn item(pairs: &[(&str, i32)]) -> Item {
    pairs.iter().map(|&(name, value)| (name.to_owned(), value.into())).collect()
}

async fn put(client: &Client) -> Result<crate::request::item::WriteOutput> {
    client.put_item().table_name("t").item("p", 1).send().await
}

async fn get(client: &Client) -> Result<crate::request::item::GetItemOutput> {
    client.get_item().table_name("t").key("p", 1).send().await
}

#[tokio::test(start_paused = true)]
async fn unapplied_requests_are_retried_with_the_same_id() {
    let script =
        Script::new([fail(ErrorKind::Throttling), fail(ErrorKind::Unavailable), written()]);
    put(&Client::new(Arc::clone(&script))).await.unwrap();
    let requests = script.requests();
    assert_eq!(requests.len(), 3);
    assert!(requests.iter().all(|request| *request == requests[0]));
    let options = script.options();
    assert_eq!(options[0].request_id, options[2].request_id);
    assert_eq!(options[0].deadline, options[2].deadline);
}

#[tokio::test(start_paused = true)]
async fn a_call_can_have_an_unlimited_timeout() {
    let script = Script::new([found(), written()]);
    let retry = RetryPolicy { read_attempt_timeout: Duration::MAX, ..RetryPolicy::default() };
    let client = Client::builder(Arc::clone(&script)).timeout(Duration::MAX).retry(retry).build();
    get(&client).await.unwrap();
    put(&client).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_uncertain_write_is_returned_to_the_caller() {
    let script = Script::new([fail(ErrorKind::Uncertain)]);
    let error = put(&Client::new(Arc::clone(&script))).await.unwrap_err();
    assert!(error.is_uncertain());
    assert_eq!(script.requests().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn uncertain_writes_are_retried_on_request() {
    for by_request in [false, true] {
        let script = Script::new([fail(ErrorKind::Uncertain), written()]);
        let policy = RetryPolicy::default().with_resend_uncertain_writes(!by_request);
        let client = Client::builder(Arc::clone(&script)).retry(policy).build();
        let mut request = client.put_item().table_name("t").item("p", 1);
        if by_request {
            request = request.resend_uncertain(true);
        }
        request.send().await.unwrap();
        assert_eq!(script.requests().len(), 2);
    }
}

/// The retry may fail its condition because the first attempt was applied, so the error must stay
/// uncertain.
#[tokio::test(start_paused = true)]
async fn a_failure_after_an_uncertain_attempt_is_uncertain() {
    let script = Script::new([
        fail(ErrorKind::Uncertain),
        Step::Fail(ModelError::conditional_check_failed(None)),
    ]);
    let client = Client::new(Arc::clone(&script));
    let sent = client.put_item().table_name("t").item("p", 1).resend_uncertain(true).send();
    let error = sent.await.unwrap_err();
    assert!(error.is_uncertain() && !error.is_conditional_check_failed());
    assert!(error.message().contains("ConditionalCheckFailedException"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn reads_are_retried_after_uncertain_errors() {
    let script = Script::new([fail(ErrorKind::Uncertain), fail(ErrorKind::Unavailable), found()]);
    get(&Client::new(Arc::clone(&script))).await.unwrap();
    assert_eq!(script.requests().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_refused_request_is_not_retried() {
    let script = Script::new([fail(ErrorKind::Validation)]);
    let error = get(&Client::new(script)).await.unwrap_err();
    assert!(error.is_validation() && !error.is_uncertain());
}

#[tokio::test(start_paused = true)]
async fn a_silent_node_costs_a_read_one_attempt() {
    let script = Script::new([Step::Hang, found()]);
    let started = Instant::now();
    get(&Client::new(Arc::clone(&script))).await.unwrap();
    let policy = RetryPolicy::default();
    let took = started.elapsed();
    assert!(took >= policy.read_attempt_timeout && took < policy.read_attempt_timeout * 3 / 2);
}

#[tokio::test(start_paused = true)]
async fn a_read_of_the_backup_store_gets_the_whole_timeout() {
    let script = Script::new([Step::Hang]);
    let error = Client::new(Arc::clone(&script)).list_stored_tables().send().await.unwrap_err();
    assert_eq!((error.kind(), script.requests().len()), (ErrorKind::DeadlineExceeded, 1));
}

#[tokio::test(start_paused = true)]
async fn a_silent_node_makes_writes_uncertain_and_reads_time_out() {
    let script = Script::new([Step::Hang]);
    let started = Instant::now();
    let error = put(&Client::new(Arc::clone(&script))).await.unwrap_err();
    assert!(error.is_uncertain());
    assert_eq!(started.elapsed(), TIMEOUT_DEFAULT + GRACE);
    let deadline = script.options()[0].deadline;
    assert_eq!(Instant::from_std(deadline) - started, TIMEOUT_DEFAULT);

    let script = Script::new([Step::Hang, Step::Hang, Step::Hang]);
    let client = Client::builder(script).timeout(Duration::from_secs(1)).build();
    let started = Instant::now();
    let error = get(&client).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::DeadlineExceeded);
    assert!(started.elapsed() <= Duration::from_secs(1) + GRACE);
}

#[tokio::test(start_paused = true)]
async fn a_request_may_have_a_timeout_of_its_own() {
    let script = Script::new([Step::Hang]);
    let started = Instant::now();
    let client = Client::new(script);
    let sent = client.delete_item().table_name("t").key("p", 1).timeout(Duration::from_millis(50));
    assert!(sent.send().await.unwrap_err().is_uncertain());
    assert_eq!(started.elapsed(), Duration::from_millis(50) + GRACE);
}

#[tokio::test(start_paused = true)]
async fn attempts_are_limited() {
    let steps = (0..10).map(|_| fail(ErrorKind::Unavailable));
    let script = Script::new(steps);
    let error = put(&Client::new(Arc::clone(&script))).await.unwrap_err();
    assert!(error.is_unavailable());
    assert_eq!(script.requests().len(), 10);
}

#[tokio::test(start_paused = true)]
async fn no_pause_outlives_the_deadline() {
    let later = Retry::After(Duration::from_secs(60));
    let throttled = ModelError::new(ErrorKind::Throttling, "scripted").with_retry(later);
    let started = Instant::now();
    let error = put(&Client::new(Script::new([Step::Fail(throttled)]))).await.unwrap_err();
    assert!(error.is_throttled());
    assert_eq!(started.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn an_answer_of_another_operation_is_an_error() {
    let error = put(&Client::new(Script::new([found()]))).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InternalServerError);
    assert!(error.is_uncertain());
}

fn described(status: TableStatus) -> Step {
    let partition = KeyAttribute { name: "p".to_owned(), key_type: KeyType::S };
    let table = TableDescription {
        table_name: "t".to_owned(),
        table_id: 1,
        status,
        key_schema: KeySchema::new(partition, None),
        partitions: 4,
        created_ms: 0,
        item_count: 0,
        size_bytes: 0,
        deletion_protection: false,
        latest_stream: None,
        global_indexes: Vec::new(),
        replicas: Vec::new(),
    };
    Step::Answer(Answer::DescribeTable(DescribeTableAnswer { table }))
}

#[tokio::test(start_paused = true)]
async fn wait_until_active_polls_the_table() {
    let steps = [TableStatus::Creating, TableStatus::Creating, TableStatus::Active].map(described);
    let script = Script::new(steps);
    Client::new(Arc::clone(&script)).wait_until_active("t").await.unwrap();
    assert_eq!(script.requests().len(), 3);

    let script = Script::new((0..1000).map(|_| described(TableStatus::Creating)));
    let error = Client::new(script).wait_until_active("t").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::DeadlineExceeded);
}

fn page(number: i32, last: bool) -> Step {
    Step::Answer(Answer::Query(QueryAnswer {
        items: vec![
            EncodedItem::encode(&item(&[("n", number)])),
            EncodedItem::encode(&item(&[("n", number + 1)])),
        ],
        count: 2,
        scanned_count: 2,
        last_evaluated_key: (!last).then(|| item(&[("p", number)])),
    }))
}

#[tokio::test(start_paused = true)]
async fn pages_follow_one_another() {
    let script = Script::new([page(1, false), fail(ErrorKind::Throttling), page(3, true)]);
    let client = Client::new(Arc::clone(&script));
    let query = client.query().table_name("t").key_condition_expression("p = :p");
    let items: Vec<Item> =
        query.into_paginator().page_size(2).items().send().try_collect().await.unwrap();
    assert_eq!(items, [1, 2, 3, 4].map(|n| item(&[("n", n)])));
    let starts: Vec<_> = script
        .requests()
        .into_iter()
        .map(|request| match request {
            Request::Query(query) => (query.limit, query.exclusive_start_key),
            other => panic!("{other:?}"),
        })
        .collect();
    let second = (Some(2), Some(item(&[("p", 1)])));
    assert_eq!(starts, [(Some(2), None), second.clone(), second]);
}

#[tokio::test(start_paused = true)]
async fn an_error_ends_the_pages() {
    let script = Script::new([page(1, false), fail(ErrorKind::ResourceNotFound)]);
    let client = Client::new(script);
    let mut pages = client.query().table_name("t").into_paginator().send();
    assert_eq!(pages.try_next().await.unwrap().unwrap().count, 2);
    assert!(pages.try_next().await.unwrap_err().is_resource_not_found());
    assert_eq!(pages.try_next().await.unwrap(), None);
}

#[tokio::test(start_paused = true)]
async fn builders_fill_in_typed_requests() {
    let script = Script::new((0..4).map(|_| fail(ErrorKind::Validation)));
    let client = Client::new(Arc::clone(&script));
    let _ = client
        .update_item()
        .table_name("t")
        .key("p", "a")
        .update_expression("SET #n = :v")
        .condition_expression("#n < :v")
        .expression_attribute_names("#n", "n")
        .expression_attribute_values(":v", 2)
        .return_values(ReturnValues::AllNew)
        .return_old_on_condition_failure(true)
        .send()
        .await;
    let _ = client.get_item().table_name("t").key("p", "a").send().await;
    let _ = client.get_item().table_name("t").key("p", "a").consistent_read(false).send().await;
    let _ = client.scan().table_name("t").segment(1).total_segments(4).limit(9).send().await;
    let key = Item::from([("p".to_owned(), AttributeValue::from("a"))]);
    let get = GetItem { table_name: "t".to_owned(), key: key.clone(), ..GetItem::default() };
    assert_eq!(
        script.requests(),
        [
            Request::UpdateItem(UpdateItem {
                table_name: "t".to_owned(),
                key,
                update_expression: Some("SET #n = :v".to_owned()),
                condition_expression: Some("#n < :v".to_owned()),
                expression_attribute_names: [("#n".to_owned(), "n".to_owned())].into(),
                expression_attribute_values: item(&[(":v", 2)]),
                return_values: ReturnValues::AllNew,
                return_old_on_condition_failure: true,
                return_item_collection_metrics: false,
            }),
            Request::GetItem(GetItem { consistent_read: true, ..get.clone() }),
            Request::GetItem(get),
            Request::Scan(Scan {
                table_name: "t".to_owned(),
                segment: Some(Segment { segment: Some(1), total_segments: Some(4) }),
                limit: Some(9),
                ..Scan::default()
            }),
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn a_table_needs_a_key() {
    let client = Client::new(Script::new([]));
    let error = client.create_table().table_name("t").send().await.unwrap_err();
    assert!(error.is_validation());
}

/// A transport that fails and counts every call. The error text is "late" if the call's deadline
/// has already passed.
struct Slow(Mutex<u32>);

impl Transport for Slow {
    fn call<'a>(
        &'a self,
        _: &'a Request,
        options: CallOptions,
    ) -> BoxFuture<'a, stator_model::Result<Answer>> {
        *self.0.lock() += 1;
        let late = options.deadline <= Instant::now().into_std();
        async move {
            let text = if late { "late" } else { "node 2 does not lead" };
            Err(ModelError::new(ErrorKind::Unavailable, text).with_retry(Retry::Elsewhere))
        }
        .boxed()
    }
}

#[tokio::test(start_paused = true)]
async fn a_timeout_reports_the_previous_error() {
    for milliseconds in 1..40 {
        let timeout = Duration::from_millis(milliseconds);
        let mut policy = RetryPolicy::default().with_attempts_max(u32::MAX);
        policy.pause_max = Duration::from_millis(7);
        let client = Client::builder(Slow(Mutex::new(0))).retry(policy).timeout(timeout).build();
        let error = client.get_item().table_name("t").key("p", "a").send().await.unwrap_err();
        assert_eq!(error.message(), "node 2 does not lead");
        assert!(error.is_unavailable() && !error.is_unreachable());
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_attempt_does_not_hide_the_previous_error() {
    let late = ModelError::new(ErrorKind::DeadlineExceeded, "late")
        .with_cause(stator_model::error::Cause::NoNodeReached);
    for (before, expected) in [(Some(ErrorKind::Unavailable), "scripted"), (None, late.message())] {
        let mut script: Vec<Step> = before.into_iter().map(fail).collect();
        script.push(Step::Fail(late.clone()));
        let policy = RetryPolicy::default().with_attempts_max(script.len() as u32);
        let client = Client::builder(Script::new(script)).retry(policy).build();
        let error = get(&client).await.unwrap_err();
        assert_eq!(error.message(), expected);
        assert_eq!(error.is_unreachable(), before.is_none());
    }
}
