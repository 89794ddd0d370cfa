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
use stator_backup::{Cut, Part, Store as _, Version};
use stator_files::{Compression, Packer};
use stator_model::{EncodedItem, Error, Result};
use stator_proto::json::item_to_dynamodb_json;
use stator_storage::item::WALL_SHIFT;
use tokio::time::Instant;

use super::{Export, Job, POLL_INTERVAL, Stop, context};
use crate::backups::records::table_uuid;
use crate::backups::{Planned, show_time};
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
        let folder = self.name_of(&export.to.output())?;
        let manifest = format!("{folder}{id}/manifest-files.json");
        store.put(&format!("{folder}{id}/_started"), Bytes::new()).await?;
        let mut lines = Vec::new();
        if self.transfer.progress.files > 0 {
            // The last line may be from a step that was not recorded.
            let stored = store.get(&manifest, 0..u64::MAX >> 1).await?;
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
                let line = self.write_file(export, &folder, versions).await?;
                lines.extend(format!("{line}\n").bytes());
                store.put(&manifest, lines.clone().into()).await?;
                self.transfer.progress.position = last_key.unwrap_or_default();
                self.transfer.progress.partitions += u32::from(is_complete);
                self.save().await?;
            }
        }
        let summary = self.summary(export).to_string().into_bytes();
        for (name, contents) in [("manifest-files", &lines), ("manifest-summary", &summary)] {
            let sum = STANDARD.encode(Md5::digest(contents));
            store.put(&format!("{folder}{id}/{name}.md5"), sum.into()).await?;
        }
        Ok(store.put(&format!("{folder}{id}/manifest-summary.json"), summary.into()).await?)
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
        folder: &str,
        versions: Vec<Version>,
    ) -> Result<Value, Stop> {
        let (id, progress) = (&self.transfer.id, &mut self.transfer.progress);
        let name = match export.after_ms {
            None => format!("{id}/data/{:08}.json.gz", progress.files),
            Some(_) => format!("data/{id}-{:08}.json.gz", progress.files),
        };
        let count = versions.len() as u64;
        progress.item_bytes +=
            versions.iter().flat_map(|it| &it.item).map(|it| it.len() as u64).sum::<u64>();
        (progress.files, progress.items) = (progress.files + 1, progress.items + count);
        let owned = export.clone();
        let file = run_blocking(move || owned.file(versions)).await;
        let file = file.map_err(|_| Stop::failed("InternalServerError", "cannot write a file"))?;
        let file = file.map_err(|error| Stop::failed("InternalServerError", error.message()))?;
        let sum = Md5::digest(&file);
        self.backups.store()?.put(&format!("{folder}{name}"), file).await?;
        Ok(json!({
            "itemCount": count,
            "md5Checksum": STANDARD.encode(sum),
            "etag": format!("{:032x}", u128::from_be_bytes(sum.into())),
            "dataFileS3Key": format!("{}{name}", export.to.output().prefix),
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
            "s3SseAlgorithm": "AES256",
            "s3SseKmsKeyId": null,
            "manifestFilesS3Key": export.key_of(&transfer.id, "manifest-files.json"),
            "billedSizeBytes": transfer.progress.item_bytes,
            "itemCount": transfer.progress.items,
            "outputFormat": "DYNAMODB_JSON",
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
