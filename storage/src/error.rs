//! Errors of storage, which stop a replica or a node. Invalid requests of clients are not among
//! them.

use std::fmt;
use std::io::ErrorKind;

use rustix::io::Errno;

/// Errors for a sector that cannot be read, and for data or metadata that fail the file system's
/// own checksums.
const DAMAGE: &[Errno] = &[
    Errno::IO,
    Errno::BADMSG,
    #[cfg(target_os = "linux")]
    Errno::NODATA,
    #[cfg(target_os = "linux")]
    Errno::UCLEAN,
];

/// A result whose error is a storage fault.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// An error of storage.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Error {
    /// An input or output operation failed.
    Io {
        /// The operation and its file.
        context: String,
        /// The kind of error.
        kind: std::io::ErrorKind,
        /// The error as text.
        message: String,
    },
    /// Bytes on disk are not those that were written.
    Corruption {
        /// The file, or the key in hexadecimal.
        place: String,
        /// The offset in the file, in bytes; zero for a key.
        offset: u64,
        /// A description of the damage.
        message: String,
    },
    /// The data was written by a version of Stator that this one does not know.
    Version {
        /// The file or key that has the version.
        place: String,
        /// The format version of the stored data.
        found: u32,
        /// The newest version that this code can read.
        known: u32,
    },
    /// The engine failed. It must be reopened before it accepts writes again.
    Engine(String),
    /// The log failed to sync, or is damaged. It accepts no more writes, because the content of the
    /// disk is unknown.
    LogFailed(String),
    /// The disk is full, or its quota is used up.
    Full(String),
    /// The log has reached its size limit, and its records are still needed. Truncate groups, then
    /// try again. Nothing of the batch was accepted.
    LogFull(String),
    /// Too many bytes wait to be written. Try again later. Nothing of the batch was accepted.
    LogBusy(String),
    /// The batch contradicts the log (a gap between entries, or a removed group), or is too large.
    /// This is a bug in the caller. Nothing of the batch was accepted.
    LogMisuse(String),
    /// The requested entry is at or before its group's truncation mark.
    LogTruncated {
        /// The Raft group whose entry was requested.
        group: u64,
        /// The requested index.
        index: u64,
    },
}

impl Error {
    /// Adds context to an input/output error.
    #[must_use]
    pub fn io(context: impl Into<String>, error: &std::io::Error) -> Self {
        let context = context.into();
        match error.kind() {
            ErrorKind::StorageFull => Self::Full(context),
            ErrorKind::QuotaExceeded => {
                Self::Full(format!("{context}: the disk quota is exceeded"))
            }
            kind => Self::Io { context, kind, message: error.to_string() },
        }
    }

    /// Converts an error from reading stored data. It is corruption if data is lost, as with a bad
    /// sector or a truncated file. A temporary shortage, for example of descriptors or memory, is
    /// an ordinary input/output error.
    #[must_use]
    pub fn unreadable(place: impl Into<String>, context: &str, error: &std::io::Error) -> Self {
        let is_lost = matches!(
            error.kind(),
            ErrorKind::UnexpectedEof | ErrorKind::InvalidData | ErrorKind::NotFound
        );
        if is_lost || Errno::from_io_error(error).is_some_and(|errno| DAMAGE.contains(&errno)) {
            return Self::corruption(place, 0, format!("{context}: {error}"));
        }
        Self::io(context, error)
    }

    /// Corruption at an offset of a file.
    #[must_use]
    pub fn corruption(place: impl Into<String>, offset: u64, message: impl Into<String>) -> Self {
        Self::Corruption { place: place.into(), offset, message: message.into() }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io { context, message, .. } => write!(f, "{context}: {message}"),
            Self::Corruption { place, offset, message } => {
                write!(f, "corrupt data in {place} at offset {offset}: {message}")
            }
            Self::Version { place, found, known } => {
                write!(
                    f,
                    "{place} has format version {found}, which a newer version of Stator wrote: this version reads formats up to {known}"
                )
            }
            Self::Engine(message) => write!(f, "the engine failed: {message}"),
            Self::LogFailed(message) => write!(f, "the log failed: {message}"),
            Self::Full(context) => write!(f, "no space left on the disk: {context}"),
            Self::LogFull(message) => write!(f, "the log is full: {message}"),
            Self::LogBusy(message) => write!(f, "the log is busy: {message}"),
            Self::LogMisuse(message) => write!(f, "the log rejected a batch: {message}"),
            Self::LogTruncated { group, index } => {
                write!(f, "entry {index} of group {group} has been truncated")
            }
        }
    }
}

impl std::error::Error for Error {}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[test]
    fn an_exceeded_quota_counts_as_a_full_disk() {
        for errno in [Errno::NOSPC, Errno::DQUOT] {
            let error = Error::io("writing a file", &errno.into());
            assert!(matches!(&error, Error::Full(_)), "{errno:?}: {error:?}");
        }
    }

    #[test]
    fn lost_data_is_distinguished_from_temporary_errors() {
        let read = |error: &io::Error| Error::unreadable("a file", "reading", error);
        let lost = DAMAGE.iter().map(|errno| io::Error::from(*errno));
        let cut = [ErrorKind::UnexpectedEof, ErrorKind::InvalidData].map(io::Error::from);
        for error in lost.chain(cut).chain([Errno::NOENT.into()]) {
            assert!(matches!(read(&error), Error::Corruption { .. }), "{error:?}");
        }
        for errno in [Errno::MFILE, Errno::NOMEM, Errno::INTR, Errno::ACCESS] {
            let error = errno.into();
            assert!(matches!(read(&error), Error::Io { .. }), "{error:?}");
        }
    }
}
