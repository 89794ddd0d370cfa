//! `scrub.toml`: how far the background comparisons have come, so that they continue after a
//! restart (R80). The file is only a hint, and may be deleted.

use std::path::Path;

use serde::{Deserialize, Serialize};

use super::node_file::{from_hex, to_hex};
use super::{DirError, read_toml, write_toml};

const FILE: &str = "scrub.toml";
/// With more replicas, the file would be too long to be read.
const REPLICAS_MAX: usize = 20_000;

/// The progress of one replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubPosition {
    #[serde(serialize_with = "to_hex", deserialize_with = "from_hex")]
    pub group: u64,
    /// Where an unfinished comparison continues, or 0.
    #[serde(serialize_with = "to_hex", deserialize_with = "from_hex")]
    pub next_hash: u64,
    /// When a comparison last reached the partition's end, by the wall clock, or 0.
    pub ended_ms: u64,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct ScrubFile {
    replicas: Vec<ScrubPosition>,
}

/// Reads the file of a data directory. The result is empty if it is missing or damaged.
pub fn read(dir: &Path) -> Vec<ScrubPosition> {
    read_toml::<ScrubFile>(dir, FILE).ok().flatten().unwrap_or_default().replicas
}

pub fn write(dir: &Path, mut replicas: Vec<ScrubPosition>) -> Result<(), DirError> {
    replicas.truncate(REPLICAS_MAX);
    write_toml(dir, FILE, "The progress of background comparisons", &ScrubFile { replicas })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_file_is_read_and_a_damaged_one_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let position = ScrubPosition { group: u64::MAX, next_hash: u64::MAX, ended_ms: 1 << 42 };
        write(dir.path(), vec![position; 2 * REPLICAS_MAX]).unwrap();
        assert!(read(dir.path()) == vec![position; REPLICAS_MAX]);
        std::fs::write(dir.path().join(FILE), "[[").unwrap();
        assert!(read(dir.path()).is_empty());
    }
}
