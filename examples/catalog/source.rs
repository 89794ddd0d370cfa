//! Opens the catalogue.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor};
use std::path::Path;
use std::process::{Command, Stdio};

/// The program that prints the package index with `dumpavail`.
pub(crate) const INDEX: &str = "apt-cache";
/// The file in which dpkg stores the installed packages.
pub(crate) const INSTALLED: &str = "/var/lib/dpkg/status";

/// Opens the given file. Without one, reads the package index from a program or, if that is not
/// available, the installed packages.
pub(crate) fn open(
    file: Option<&Path>,
    index: &str,
    installed: &Path,
) -> io::Result<Box<dyn BufRead>> {
    if let Some(file) = file {
        return Ok(Box::new(BufReader::new(File::open(file)?)));
    }
    let printed = Command::new(index).arg("dumpavail").stderr(Stdio::null()).output();
    if let Ok(printed) = printed
        && printed.status.success()
        && !printed.stdout.is_empty()
    {
        return Ok(Box::new(Cursor::new(printed.stdout)));
    }
    Ok(Box::new(BufReader::new(File::open(installed)?)))
}
