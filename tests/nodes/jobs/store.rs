//! The backup store of all nodes. It is in memory, records its calls, and fails some of them.
//!
//! Its objects have timestamps of the real clock, which the nodes do not read.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta,
    ObjectStore, ObjectStoreExt as _, PutMultipartOptions, PutOptions, PutPayload, PutResult,
    Result,
};
use stator_model::sync::Mutex;
use stator_sim::rng::Rng;
use tokio::time::sleep;

use super::Faults;
use super::journal::Journal;
use super::stages::Stage;

/// The time before and after the effect of a call, so that a crash can hit either side.
const LATENCY: Duration = Duration::from_millis(2);
/// An export that cannot write such a file resumes inside its first partition.
const SECOND_FILES: [&str; 2] = ["00000001.json.gz", "00000002.parquet"];

/// When a call fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Timing {
    BeforeEffect,
    AfterEffect,
}

#[derive(Clone, Debug)]
pub(super) struct StoreCall {
    pub(super) verb: &'static str,
    pub(super) name: String,
}

impl StoreCall {
    pub(super) fn is_write(&self) -> bool {
        matches!(self.verb, "put" | "delete")
    }

    /// The verb and the name, without ids, times and numbers.
    fn kind(&self) -> String {
        let parts = self.name.split('/').map(|part| {
            let is_fixed = SECOND_FILES.contains(&part) || !part.contains(char::is_numeric);
            if is_fixed { part } else { "*" }
        });
        format!("{} {}", self.verb, parts.collect::<Vec<_>>().join("/"))
    }
}

#[derive(Clone)]
pub(crate) struct FailingStore {
    objects: Arc<InMemory>,
    faults: Faults,
    state: Arc<Mutex<StoreState>>,
    journal: Journal,
}

struct StoreState {
    rng: Rng,
    calls: Vec<StoreCall>,
    failures: usize,
    stage: Option<Stage>,
    /// The deletion of an object fails if its name contains this.
    protected: Option<&'static str>,
    /// The put of an object fails if its name contains this.
    refused: Option<&'static str>,
    seen_kinds: BTreeSet<(Option<Stage>, String)>,
}

impl FailingStore {
    pub(super) fn new(seed: u64, faults: Faults, journal: Journal) -> Self {
        let state = StoreState {
            rng: Rng::new(seed),
            calls: Vec::new(),
            failures: 0,
            stage: None,
            protected: None,
            refused: None,
            seen_kinds: BTreeSet::new(),
        };
        Self { objects: Arc::default(), faults, state: Arc::new(Mutex::new(state)), journal }
    }

    /// A store that fails only on request.
    pub(crate) fn without_faults() -> Self {
        Self::new(0, Faults::None, Journal::default())
    }

    /// Both cleanups count as one stage, because each of their failures costs two seconds.
    pub(super) fn begin(&self, stage: Stage) {
        self.state.lock().stage =
            Some(if stage == Stage::DeleteBackups { Stage::CleanUp } else { stage });
    }

    pub(super) fn refuse_deletions(&self, part: Option<&'static str>) {
        self.state.lock().protected = part;
    }

    pub(super) fn refuse_puts(&self, part: Option<&'static str>) {
        self.state.lock().refused = part;
    }

    pub(crate) fn refuse_all_puts(&self, is_on: bool) {
        self.refuse_puts(is_on.then_some(""));
    }

    pub(super) fn calls(&self) -> Vec<StoreCall> {
        self.state.lock().calls.clone()
    }

    pub(super) fn call_count(&self) -> usize {
        self.state.lock().calls.len()
    }

    pub(crate) fn write_count(&self) -> usize {
        self.state.lock().calls.iter().filter(|call| call.is_write()).count()
    }

    pub(super) fn failures(&self) -> usize {
        self.state.lock().failures
    }

    /// Lists all objects, without a fault.
    pub(crate) async fn names(&self) -> Vec<String> {
        let objects: Vec<ObjectMeta> = self.objects.list(None).try_collect().await.expect("a list");
        objects.iter().map(|object| object.location.to_string()).collect()
    }

    /// A request leaves the description of a new archive behind if its node crashes, or if both the
    /// put and the deletion fail. The catalog has no record of it, so the cleanup never deletes it.
    pub(crate) fn describes_unused_archive(&self, name: &str) -> bool {
        let archive = name.trim_end_matches(".json").replace("/tables/", "/archives/");
        name.contains("/tables/")
            && !self.state.lock().calls.iter().any(|call| call.name.starts_with(&archive))
    }

    /// Reads an object, without a fault.
    pub(super) async fn read(&self, name: &str) -> Result<Bytes, String> {
        let found = self.objects.get(&Path::from(name)).await.map_err(|error| error.to_string())?;
        found.bytes().await.map_err(|error| error.to_string())
    }

    /// Records a call, and decides whether it fails.
    fn choose_fault(&self, call: StoreCall) -> Option<Timing> {
        let mut state = self.state.lock();
        let (number, stage) = (state.calls.len(), state.stage);
        let is_new = state.seen_kinds.insert((stage, call.kind()));
        let [is_protected, is_refused] = [state.protected, state.refused]
            .map(|part| part.is_some_and(|part| call.name.contains(part)));
        let fault = match self.faults {
            _ if is_protected && call.verb == "delete" => Some(Timing::BeforeEffect),
            _ if is_refused && call.verb == "put" => Some(Timing::BeforeEffect),
            Faults::EachKind if is_new => {
                Some(state.rng.pick(&[Timing::BeforeEffect, Timing::AfterEffect]))
            }
            Faults::Call(wanted, timing) if wanted == number => Some(timing),
            Faults::SecondFile
                if is_new && SECOND_FILES.iter().any(|it| call.name.ends_with(*it)) =>
            {
                Some(Timing::BeforeEffect)
            }
            _ => None,
        };
        let failure = fault.map(|it| format!(": CALL {number} FAILS {it:?}")).unwrap_or_default();
        self.journal.note(&format!("{} {}{failure}", call.verb, call.name));
        state.failures += usize::from(fault.is_some());
        state.calls.push(call);
        fault
    }

    async fn call<T>(
        &self,
        verb: &'static str,
        name: Option<&Path>,
        effect: BoxFuture<'_, Result<T>>,
    ) -> Result<T> {
        let name = name.map(Path::to_string).unwrap_or_default();
        let fault = self.choose_fault(StoreCall { verb, name });
        let injected = || Error::Generic { store: "simulated", source: "an injected fault".into() };
        sleep(LATENCY).await;
        if fault == Some(Timing::BeforeEffect) {
            return Err(injected());
        }
        let result = effect.await;
        sleep(LATENCY).await;
        if fault.is_some() { Err(injected()) } else { result }
    }
}

#[async_trait]
impl ObjectStore for FailingStore {
    async fn put_opts(
        &self,
        name: &Path,
        payload: PutPayload,
        options: PutOptions,
    ) -> Result<PutResult> {
        self.call("put", Some(name), self.objects.put_opts(name, payload, options)).await
    }

    async fn put_multipart_opts(
        &self,
        name: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.call("put", Some(name), self.objects.put_multipart_opts(name, options)).await
    }

    async fn get_opts(&self, name: &Path, options: GetOptions) -> Result<GetResult> {
        self.call("get", Some(name), self.objects.get_opts(name, options)).await
    }

    fn delete_stream(
        &self,
        names: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        let store = self.clone();
        let delete = move |name: Path| {
            let store = store.clone();
            async move {
                store.call("delete", Some(&name), store.objects.delete(&name).boxed()).await?;
                Ok::<_, Error>(name)
            }
        };
        names.and_then(delete).boxed()
    }

    fn list(&self, folder: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let (store, folder) = (self.clone(), folder.cloned());
        let listed = async move {
            let list = store.objects.list(folder.as_ref()).try_collect::<Vec<_>>().boxed();
            store.call("list", folder.as_ref(), list).await
        };
        stream::once(listed)
            .map_ok(|objects| stream::iter(objects).map(Ok::<_, Error>))
            .try_flatten()
            .boxed()
    }

    async fn list_with_delimiter(&self, folder: Option<&Path>) -> Result<ListResult> {
        self.call("list folders", folder, self.objects.list_with_delimiter(folder)).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.call("put", Some(to), self.objects.copy_opts(from, to, options)).await
    }
}

impl fmt::Display for FailingStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a store with the faults {:?}", self.faults)
    }
}

impl fmt::Debug for FailingStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
