//! The folder, the bucket or the memory in which a node keeps backups.
//!
//! # Invariants
//! - A folder syncs each object. A bucket gets no request without a key, and the machine's role is
//!   used only if a setting asks for it (R61).
//! - Each call has a timeout.

use std::collections::BTreeSet;
use std::fs::DirBuilder;
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt as _, TryStreamExt as _};
use object_store::local::LocalFileSystem;
use object_store::memory::InMemory;
use object_store::path::Path as Name;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt as _};
use stator_backup::{Error, Object, Result, Store, names};

use crate::config::{ConfigError, NodeConfig};

const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// A node's backup store.
pub(crate) struct BackupStore {
    /// Where it is, without any parameters.
    url: String,
    /// A folder is created and opened at its first use.
    folder: Option<PathBuf>,
    data_dir: PathBuf,
    objects: OnceLock<Arc<dyn ObjectStore>>,
}

impl BackupStore {
    /// Opens the store of the settings. Without one, a database in memory uses memory, and a node
    /// that has begun alone uses its data directory.
    ///
    /// # Errors
    /// The URL is invalid, or a bucket has no credentials.
    pub(crate) fn open(
        config: &NodeConfig,
        is_in_memory: bool,
        is_alone: bool,
    ) -> Result<Option<Self>, ConfigError> {
        let data_dir = config.data_dir.clone();
        let remote = |url: &str, objects: Arc<dyn ObjectStore>| {
            let (url, data_dir) = (url.trim_end_matches('/').to_owned(), data_dir.clone());
            Ok(Some(Self { url, folder: None, data_dir, objects: objects.into() }))
        };
        let folder = match config.backup_store.as_deref() {
            None if is_in_memory => return remote("memory", Arc::new(InMemory::new())),
            None if is_alone => config.data_dir.join("backups"),
            None => return Ok(None),
            #[cfg(feature = "server")]
            Some(url) if url.starts_with("s3://") => {
                return remote(without_parameters(url), super::bucket::open(url, config)?);
            }
            Some(url) => folder_in(url).map(Path::to_owned).ok_or_else(|| {
                let buckets = if cfg!(feature = "server") { " or s3://BUCKET/PREFIX" } else { "" };
                ConfigError::new("backup_store", url, format!("expected a folder{buckets}"))
            })?,
        };
        let folder = std::path::absolute(&folder).unwrap_or(folder);
        let url = folder.display().to_string();
        Ok(Some(Self { url, folder: Some(folder), data_dir, objects: OnceLock::new() }))
    }

    pub(crate) fn url(&self) -> &str {
        &self.url
    }

    /// Whether the loss of the node's disk would take the backups with it.
    pub(crate) fn shares_disk(&self) -> bool {
        let device = |path: &Path| Some(path.metadata().ok()?.dev());
        self.folder.as_deref().and_then(device).is_some_and(|it| Some(it) == device(&self.data_dir))
    }

    /// The name of what a URL names in this store. `None` if it is outside.
    pub(crate) fn name_of(&self, url: &str) -> Option<String> {
        let real = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let name = match &self.folder {
            _ if url.is_empty() => String::new(),
            Some(folder) => real(folder_in(url)?).strip_prefix(real(folder)).ok()?.to_str()?.into(),
            None => {
                let rest = without_parameters(url).strip_prefix(&self.url)?;
                rest.strip_prefix('/').or(rest.is_empty().then_some(""))?.to_owned()
            }
        };
        Some(name.trim_matches('/').to_owned())
    }

    /// Lists the folders in a folder, sorted. Their names include it.
    pub(crate) async fn folders(&self, folder: &str) -> Result<Vec<String>> {
        let list = |objects: Arc<dyn ObjectStore>, name| async move {
            objects.list_with_delimiter(Some(&name)).await
        };
        let listed = self.call(folder, list).await.map_err(|error| self.if_missing(error))?;
        let mut folders: BTreeSet<_> = listed.common_prefixes.iter().map(Name::to_string).collect();
        // Some servers ignore the delimiter, and list all objects below.
        let depth = folder.split_terminator('/').count();
        let above = |name: &str| Some(name[..name.match_indices('/').nth(depth)?.0].to_owned());
        folders.extend(listed.objects.iter().filter_map(|object| above(object.location.as_ref())));
        Ok(folders.into_iter().collect())
    }

    /// The store's own bucket and its prefix, if it is a bucket.
    fn bucket(&self) -> Option<(&str, &str)> {
        let path = self.url.strip_prefix("s3://")?;
        Some(path.split_once('/').unwrap_or((path, "")))
    }

    /// The start of the names in this store that a request's bucket and prefix stand for. In a
    /// folder, a bucket is a subfolder. No request reaches other places, or the backups (R61).
    pub(crate) fn name_in(&self, bucket: &str, prefix: &str) -> Result<String, String> {
        let name = match self.bucket() {
            None => Some(format!("{bucket}/{prefix}")),
            Some((own, _)) if own != bucket => None,
            Some((_, "")) => Some(prefix.to_owned()),
            Some((_, own)) => prefix.strip_prefix(&format!("{own}/")).map(str::to_owned),
        };
        let is_valid = |name: &String| {
            !name.starts_with('/')
                && name.split('/').all(|it| it.len() <= 255)
                && Name::parse(name).is_ok()
        };
        name.filter(|name| is_valid(name) && !is_of_backups(name)).ok_or_else(|| {
            format!(
                "{bucket}/{prefix} is not a place for files in the nodes' --backup-store, {}",
                self.url
            )
        })
    }

    /// Whether a bucket exists that [`Self::name_in`] has accepted.
    pub(crate) async fn has_bucket(&self, bucket: &str) -> Result<bool> {
        Ok(self.bucket().is_some() || self.folders("").await?.iter().any(|it| it == bucket))
    }

    /// Lists at most `limit` objects whose names begin with `prefix`, sorted, without the backups.
    pub(crate) async fn files(&self, prefix: &str, limit: usize) -> Result<Vec<Object>> {
        let folder = prefix.rsplit_once('/').map_or("", |(folder, _)| folder);
        let is_wanted = |name: &str| name.starts_with(prefix) && !is_of_backups(name);
        let mut files = self.list_some(folder, is_wanted, limit).await?;
        files.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Ok(files)
    }

    async fn list_some(
        &self,
        folder: &str,
        is_wanted: impl Fn(&str) -> bool,
        limit: usize,
    ) -> Result<Vec<Object>> {
        let object = |it: ObjectMeta| Object { name: it.location.to_string(), bytes: it.size };
        let list = |objects: Arc<dyn ObjectStore>, name| {
            let all = objects.list(Some(&name)).map_ok(object);
            all.try_filter(move |it| std::future::ready(is_wanted(&it.name)))
                .take(limit)
                .try_collect()
        };
        self.call(folder, list).await.map_err(|error| self.if_missing(error))
    }

    fn objects(&self) -> Result<Arc<dyn ObjectStore>> {
        let (None, Some(folder)) = (self.objects.get(), &self.folder) else {
            return self.objects.get().cloned().ok_or_else(|| self.failed("it is not open"));
        };
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(folder)
            .map_err(|it| self.failed(it))?;
        let files = LocalFileSystem::new_with_prefix(folder).map_err(|error| self.failed(error))?;
        let files = files.with_fsync(true).with_automatic_cleanup(true);
        Ok(self.objects.get_or_init(|| Arc::new(files)).clone())
    }

    async fn call<T, F: Future<Output = object_store::Result<T>>>(
        &self,
        name: &str,
        call: impl FnOnce(Arc<dyn ObjectStore>, Name) -> F,
    ) -> Result<T> {
        let parsed = Name::parse(name).map_err(|_| Error::damaged(name, "its name is invalid"))?;
        match tokio::time::timeout(CALL_TIMEOUT, call(self.objects()?, parsed)).await {
            Ok(Ok(result)) => Ok(result),
            Ok(Err(object_store::Error::NotFound { .. })) => Err(Error::Missing(name.to_owned())),
            Ok(Err(error)) => Err(self.failed(error)),
            Err(_) => Err(self.failed("it does not answer")),
        }
    }

    fn failed(&self, why: impl std::fmt::Display) -> Error {
        Error::Unavailable(format!("the backup store {} fails: {why}", self.url))
    }

    /// For a call that needs no object, "not found" is about the bucket.
    fn if_missing(&self, error: Error) -> Error {
        if matches!(error, Error::Missing(_)) { self.failed("it does not exist") } else { error }
    }
}

impl Store for BackupStore {
    fn put<'a>(&'a self, name: &'a str, contents: Bytes) -> BoxFuture<'a, Result<()>> {
        let put = |objects: Arc<dyn ObjectStore>, name| async move {
            objects.put(&name, contents.into()).await
        };
        Box::pin(
            async move { self.call(name, put).await.map(drop).map_err(|it| self.if_missing(it)) },
        )
    }

    fn get<'a>(&'a self, name: &'a str, range: Range<u64>) -> BoxFuture<'a, Result<Bytes>> {
        Box::pin(self.call(name, |objects, name| async move {
            let start = range.start;
            match objects.get_range(&name, range).await {
                // A range behind the end fails like a broken connection.
                Err(object_store::Error::Generic { .. })
                    if objects.head(&name).await?.size <= start =>
                {
                    Ok(Bytes::new())
                }
                read => read,
            }
        }))
    }

    fn list<'a>(&'a self, folder: &'a str) -> BoxFuture<'a, Result<Vec<Object>>> {
        Box::pin(self.list_some(folder, |_| true, usize::MAX))
    }

    fn delete<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.call(name, |objects, name| async move {
            match objects.delete(&name).await {
                Err(object_store::Error::NotFound { .. }) => Ok(()),
                deleted => deleted,
            }
        }))
    }
}

fn is_of_backups(name: &str) -> bool {
    name.split_once('/').is_some_and(|(first, _)| first.eq_ignore_ascii_case(names::ROOT))
}

fn without_parameters(url: &str) -> &str {
    url.split_once('?').map_or(url, |(place, _)| place)
}

/// The folder that a path or a `file://` URL names.
fn folder_in(url: &str) -> Option<&Path> {
    let path = url.strip_prefix("file://").unwrap_or(url);
    (!path.is_empty() && !path.contains("://")).then(|| Path::new(path))
}
