//! Writes the items of a moment, or the changes between two moments, in DynamoDB's layout.
//!
//! It reads only the archive, so it costs the table nothing. The name and the contents of each file
//! follow from the recorded progress, so a repeated step overwrites its own file. The summary is
//! written last.

use std::io::Write as _;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use md5::{Digest as _, Md5};
use serde_json::{Value, json};
use stator_backup::{Cut, Part, Version};
use stator_files::{Compression, Packer};
use stator_model::{EncodedItem, Error, Result};
use stator_proto::json::item_to_dynamodb_json;
use stator_storage::item::WALL_SHIFT;
use tokio::time::Instant;

use super::files::JobFiles;
use super::load::OBJECTS_MAX;
use super::{Export, Job, POLL_INTERVAL, Stop, context};
use crate::backups::records::table_uuid;
use crate::backups::{Planned, show_time};
use crate::formats::WITH_CHECKED_BACKUPS;
use crate::runtime::run_blocking;

/// The size of the encoded items in a file.
const FILE_BYTES: usize = 8 << 20;
/// If the uploads have not failed for this long, earlier failures do not count.
const STORE_RECOVERED: Duration = Duration::from_secs(90);

impl Export {
    fn moments_ms(&self) -> [u64; 2] {
        [self.after_ms.unwrap_or(self.moment_ms), self.moment_ms]
    }

    /// The key of one of the manifests of the export with this id.
    pub(crate) fn key_of(&self, id: &str, file: &str) -> String {
        format!("{}{id}/{file}", self.to.output().prefix)
    }

    /// The start of the keys of its data files.
    fn data_prefix(&self, id: &str) -> String {
        match self.after_ms {
            None => self.key_of(id, "data/"),
            Some(_) => format!("{}data/{id}-", self.to.output().prefix),
        }
    }

    fn data_key(&self, id: &str, number: u64) -> String {
        format!("{}{number:08}.json.gz", self.data_prefix(id))
    }

    /// Whether an item has a line. One that was created and deleted within the period has none.
    fn contains(&self, version: &Version) -> bool {
        match self.after_ms {
            None => version.item.is_some(),
            Some(_) => {
                version.time.is_some() && (version.item.is_some() || version.before.is_some())
            }
        }
    }

    fn line(&self, version: Version) -> Result<Value> {
        let [old, new] = [version.before, version.item].map(|it| it.map(EncodedItem::from_bytes));
        let json = |item: &EncodedItem| item.decode().map(|item| item_to_dynamodb_json(&item));
        let item = new.as_ref().or(old.as_ref()).ok_or_else(|| Error::internal("no item"))?;
        let Some(time) = version.time else { return Ok(json!({"Item": json(item)?})) };
        let keys: Vec<&str> = self.keys.iter().map(String::as_str).collect();
        let mut line = json!({
            "Metadata": {"WriteTimestampMicros": {"N": ((time >> WALL_SHIFT) * 1000).to_string()}},
            "Keys": item_to_dynamodb_json(&item.attributes(&keys)?),
        });
        for (name, image) in [("NewImage", new), ("OldImage", old.filter(|_| self.has_old_items))] {
            if let Some(image) = image {
                line[name] = json(&image)?;
            }
        }
        Ok(line)
    }

    /// The contents of a data file. It blocks for a while.
    fn file(&self, versions: Vec<Version>) -> Result<Bytes> {
        let mut file = Vec::new();
        let mut packer = Packer::new(&mut file, Compression::Gzip, 0);
        let failed = |error: std::io::Error| Error::internal(error.to_string());
        for version in versions {
            writeln!(packer, "{}", self.line(version)?).map_err(failed)?;
        }
        packer.flush().map_err(failed)?;
        Ok(file.into())
    }
}

impl Job<'_> {
    pub(super) async fn export(&mut self, export: &Export) -> Result<(), Stop> {
        let (store, id) = (self.backups.store()?, self.transfer.id.clone());
        let files = &self.open(&export.to.output(), "").await?;
        let folder = export.to.output().prefix;
        let manifest = format!("{folder}{id}/manifest-files.json");
        let encryption = files.put(&format!("{folder}{id}/_started"), Bytes::new()).await?;
        if self.backups.tables.catalog.written_format() >= WITH_CHECKED_BACKUPS {
            self.transfer.progress.encryption = encryption.map(|it| it.0.to_owned());
        }
        let mut lines = Vec::new();
        if self.transfer.progress.files > 0 {
            // The last line may be from a step that was not recorded.
            let (_, stored) = files.get(&manifest, 0..u64::MAX >> 1).await?;
            let recorded = stored.split_inclusive(|byte| *byte == b'\n');
            lines.extend(recorded.take(self.transfer.progress.files as usize).flatten());
        }
        for part in self.plan(export).await?.iter().skip(self.transfer.progress.partitions as usize)
        {
            let after = STANDARD.decode(&self.transfer.progress.position).unwrap_or_default();
            let mut cut = Cut::open(store, part, export.moments_ms(), after.into()).await?;
            let mut is_complete = false;
            while !is_complete {
                let (mut versions, mut bytes) = (Vec::new(), 0);
                while bytes < FILE_BYTES && !is_complete {
                    let next = cut.next().await?;
                    is_complete = next.is_none();
                    let Some(version) = next.filter(|it| export.contains(it)) else { continue };
                    // A slice would keep all that was read with it in memory.
                    let copy = |it: &Bytes| Bytes::copy_from_slice(it);
                    let before = version.before.as_ref().filter(|_| version.time.is_some());
                    let [before, item] = [before, version.item.as_ref()].map(|it| it.map(copy));
                    bytes += size_of::<Version>()
                        + before.iter().chain(&item).map(Bytes::len).sum::<usize>();
                    versions.push(Version { key: copy(&version.key), before, item, ..version });
                }
                let last_key =
                    versions.last().filter(|_| !is_complete).map(|it| STANDARD.encode(&it.key));
                let line = self.write_file(export, files, versions).await?;
                lines.extend(format!("{line}\n").bytes());
                files.put(&manifest, lines.clone().into()).await?;
                self.transfer.progress.position = last_key.unwrap_or_default();
                self.transfer.progress.partitions += u32::from(is_complete);
                self.save().await?;
            }
        }
        self.check_files(export, files, &lines).await?;
        let summary = self.summary(export).to_string().into_bytes();
        for (name, contents) in [("manifest-files", &lines), ("manifest-summary", &summary)] {
            let sum = STANDARD.encode(Md5::digest(contents));
            files.put(&format!("{folder}{id}/{name}.md5"), sum.into()).await?;
        }
        files.put(&format!("{folder}{id}/manifest-summary.json"), summary.into()).await.map(drop)
    }

    /// Checks that all data files exist, and are in the manifest. An earlier leader may have written
    /// to a folder that this node does not see.
    async fn check_files(
        &self,
        export: &Export,
        files: &JobFiles<'_>,
        manifest: &[u8],
    ) -> Result<(), Stop> {
        let (id, count) = (&self.transfer.id, self.transfer.progress.files as usize);
        if manifest.iter().filter(|byte| **byte == b'\n').count() != count {
            return Err(Stop::changed("manifest-files.json is incomplete"));
        }
        let found = files.list(&export.data_prefix(id), count + OBJECTS_MAX).await?;
        let is_missing = |key: &String| found.binary_search_by(|it| it.name.cmp(key)).is_err();
        match (0..count as u64).map(|number| export.data_key(id, number)).find(is_missing) {
            Some(key) => Err(Stop::changed(format_args!("{key} is missing"))),
            None => Ok(()),
        }
    }

    /// Waits until the store has the moments, and chooses their objects.
    async fn plan(&mut self, export: &Export) -> Result<Vec<Part>, Stop> {
        let (table, begun) = (&*self.transfer.table_name, Instant::now());
        loop {
            let (source, cx) =
                ((table, &*export.archive, export.partitions), context(self.backups));
            match self.backups.plan(source, export.moments_ms(), &cx).await? {
                Planned::Ready(parts) => return Ok(parts),
                Planned::Lost(why) => return Err(Stop::failed("InvalidExportTime", why)),
                Planned::Pending(Some(why)) => return Err(Stop::Store(why)),
                Planned::Pending(None) => {}
            }
            // A table's first copy can take longer than a job waits for a failing store.
            self.failing.take_if(|_| begun.elapsed() >= STORE_RECOVERED);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Writes the next data file, and returns its line for the manifest.
    async fn write_file(
        &mut self,
        export: &Export,
        files: &JobFiles<'_>,
        versions: Vec<Version>,
    ) -> Result<Value, Stop> {
        let (id, progress) = (&self.transfer.id, &mut self.transfer.progress);
        let key = export.data_key(id, progress.files);
        let count = versions.len() as u64;
        progress.item_bytes +=
            versions.iter().flat_map(|it| &it.item).map(|it| it.len() as u64).sum::<u64>();
        (progress.files, progress.items) = (progress.files + 1, progress.items + count);
        let owned = export.clone();
        let file = run_blocking(move || owned.file(versions)).await;
        let file = file.map_err(|_| Stop::failed("InternalServerError", "cannot write a file"))?;
        let file = file.map_err(|error| Stop::failed("InternalServerError", error.message()))?;
        let sum = Md5::digest(&file);
        files.put(&key, file).await?;
        Ok(json!({
            "itemCount": count,
            "md5Checksum": STANDARD.encode(sum),
            "etag": format!("{:032x}", u128::from_be_bytes(sum.into())),
            "dataFileS3Key": key,
        }))
    }

    fn summary(&self, export: &Export) -> Value {
        let (transfer, time) = (&self.transfer, |ms| format!("{:.3}", show_time(ms)));
        let mut summary = json!({
            "version": "2020-06-30",
            "exportArn": transfer.arn(),
            "startTime": time(transfer.started_ms),
            "endTime": time(self.backups.clock.wall_ms()),
            "tableArn": transfer.table_arn,
            "tableId": table_uuid(transfer.table_id),
            "s3Bucket": export.to.bucket,
            "s3Prefix": transfer.parameters.get("S3Prefix"),
            "s3SseAlgorithm": transfer.progress.encryption,
            "s3SseKmsKeyId": null,
            "manifestFilesS3Key": export.key_of(&transfer.id, "manifest-files.json"),
            "billedSizeBytes": transfer.progress.item_bytes,
            "itemCount": transfer.progress.items,
            "outputFormat": "DYNAMODB_JSON",
            "exportType": "FULL_EXPORT",
        });
        let Some(after_ms) = export.after_ms else {
            summary["exportTime"] = time(export.moment_ms).into();
            return summary;
        };
        summary["version"] = "2023-08-01".into();
        summary["exportType"] = "INCREMENTAL_EXPORT".into();
        summary["exportFromTime"] = time(after_ms + 1).into();
        summary["exportToTime"] = time(export.moment_ms + 1).into();
        summary["outputView"] =
            if export.has_old_items { "NEW_AND_OLD_IMAGES" } else { "NEW_IMAGE" }.into();
        summary
    }
}
