//! A file of lines that is rotated: `NAME` is the newest, `NAME.4` the oldest.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

const FILES: u64 = 5;

pub(super) struct RotatedFile {
    path: PathBuf,
    bytes_max: u64,
    /// The newest file and its size. After a failure, it is opened again.
    open: Option<(File, u64)>,
}

impl RotatedFile {
    /// Opens the newest file. All files together stay within `budget` bytes.
    pub(super) fn open(path: &Path, budget: u64) -> io::Result<Self> {
        Ok(Self { path: path.to_owned(), bytes_max: budget / FILES, open: Some(open(path)?) })
    }

    /// False for a pipe, a terminal or a link such as `/dev/stdout`, which are not rotated.
    pub(super) fn is_regular(&self) -> bool {
        self.path.symlink_metadata().is_ok_and(|found| found.is_file())
    }

    pub(super) fn append(&mut self, line: &[u8]) -> io::Result<()> {
        let (mut file, mut bytes) = self.open.take().map_or_else(|| open(&self.path), Ok)?;
        if bytes > 0 && bytes + line.len() as u64 > self.bytes_max && self.is_regular() {
            file.sync_data()?;
            self.rotate()?;
            (file, bytes) = open(&self.path)?;
        }
        if let Err(error) = file.write_all(line) {
            let _ = file.set_len(bytes);
            return Err(error);
        }
        self.open = Some((file, bytes + line.len() as u64));
        Ok(())
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        self.open.as_ref().map_or(Ok(()), |(file, _)| file.sync_data())
    }

    /// The bytes that can be appended before a file is deleted that was written after `since_ms`.
    pub(super) fn room(&self, since_ms: u64) -> u64 {
        let is_old = |number: &u64| {
            !self
                .numbered(*number)
                .metadata()
                .is_ok_and(|it| it.mtime() >= (since_ms / 1000).cast_signed())
        };
        let files = (1..FILES).rev().take_while(is_old).count() as u64;
        let newest = self.open.as_ref().map(|(_, bytes)| *bytes);
        let newest = newest.unwrap_or_else(|| self.path.metadata().map_or(0, |it| it.len()));
        files * self.bytes_max + self.bytes_max.saturating_sub(newest)
    }

    fn numbered(&self, number: u64) -> PathBuf {
        let mut name = self.path.clone().into_os_string();
        if number > 0 {
            name.push(format!(".{number}"));
        }
        name.into()
    }

    fn rotate(&self) -> io::Result<()> {
        for number in (1..FILES).rev() {
            match fs::rename(self.numbered(number - 1), self.numbered(number)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}

fn open(path: &Path) -> io::Result<(File, u64)> {
    let file = OpenOptions::new().create(true).append(true).mode(0o600).open(path);
    let file = file.or_else(|error| standard_stream(path).ok_or(error))?;
    let bytes = file.metadata()?.len();
    Ok((file, bytes))
}

/// The standard output or error, if `path` names it. A socket cannot be opened by its name.
fn standard_stream(path: &Path) -> Option<File> {
    let id = |found: fs::Metadata| (found.dev(), found.ino());
    let wanted = id(path.metadata().ok()?);
    let streams = [io::stdout().as_fd(), io::stderr().as_fd()].map(|it| it.try_clone_to_owned());
    streams
        .into_iter()
        .flatten()
        .map(File::from)
        .find(|it| it.metadata().is_ok_and(|it| id(it) == wanted))
}
