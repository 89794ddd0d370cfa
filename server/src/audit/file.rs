//! A file of lines that is rotated: `NAME` is the newest, `NAME.4` the oldest.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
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

    pub(super) fn append(&mut self, line: &[u8], is_synced: bool) -> io::Result<()> {
        let (mut file, mut bytes) = self.open.take().map_or_else(|| open(&self.path), Ok)?;
        if bytes > 0 && bytes + line.len() as u64 > self.bytes_max && self.is_regular() {
            self.rotate()?;
            (file, bytes) = open(&self.path)?;
        }
        if let Err(error) = file.write_all(line) {
            let _ = file.set_len(bytes);
            return Err(error);
        }
        if is_synced {
            file.sync_data()?;
        }
        self.open = Some((file, bytes + line.len() as u64));
        Ok(())
    }

    fn rotate(&self) -> io::Result<()> {
        let numbered = |number: u64| {
            let mut name = self.path.clone().into_os_string();
            if number > 0 {
                name.push(format!(".{number}"));
            }
            name
        };
        for number in (1..FILES).rev() {
            match fs::rename(numbered(number - 1), numbered(number)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}

fn open(path: &Path) -> io::Result<(File, u64)> {
    let file = OpenOptions::new().create(true).append(true).mode(0o600).open(path)?;
    let bytes = file.metadata()?.len();
    Ok((file, bytes))
}
