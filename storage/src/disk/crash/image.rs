//! The content of a simulated file: the bytes that reads see, the synced bytes, and the unsynced
//! changes.

use crate::disk::Crash;

const PAGE: usize = 4096;
const SECTOR: usize = 512;

/// A change of the file since it was last synced.
#[derive(Clone, Debug)]
enum Change {
    /// The file was emptied, and filled with zeros up to a length.
    Resize(usize),
    Write {
        offset: usize,
        data: Vec<u8>,
    },
}

/// A file's content.
#[derive(Clone, Debug, Default)]
pub(super) struct Content {
    visible: Vec<u8>,
    durable: Vec<u8>,
    changes: Vec<Change>,
}

impl Content {
    pub(super) fn visible(&self) -> &[u8] {
        &self.visible
    }

    pub(super) const fn unsynced(&self) -> usize {
        self.changes.len()
    }

    pub(super) fn resize(&mut self, len: u64) {
        self.change(Change::Resize(usize::try_from(len).unwrap_or(usize::MAX)));
    }

    pub(super) fn write(&mut self, data: &[u8], offset: u64) {
        let offset = usize::try_from(offset).unwrap_or(usize::MAX);
        self.change(Change::Write { offset, data: data.to_vec() });
    }

    fn change(&mut self, change: Change) {
        change.apply(&mut self.visible);
        self.changes.push(change);
    }

    pub(super) fn sync(&mut self) {
        for change in self.changes.drain(..) {
            change.apply(&mut self.durable);
        }
    }

    /// Simulates a failed sync: the unsynced changes stay visible, but no later sync makes them
    /// durable.
    pub(super) fn drop_unsynced(&mut self) {
        self.changes.clear();
    }

    pub(super) fn damage(&mut self, offset: u64, change: impl FnOnce(u8) -> u8) -> bool {
        let offset = usize::try_from(offset).unwrap_or(usize::MAX);
        let Some(byte) = self.visible.get_mut(offset) else { return false };
        *byte = change(*byte);
        let byte = *byte;
        if let Some(durable) = self.durable.get_mut(offset) {
            *durable = byte;
        }
        true
    }

    /// The file after a power cut.
    pub(super) fn crash(&self, crash: Crash, rng: &mut Rng) -> Self {
        let mut bytes = self.durable.clone();
        match crash {
            Crash::LoseAll => {}
            Crash::KeepAll => bytes.clone_from(&self.visible),
            Crash::Prefix(_) => self.keep_prefix(&mut bytes, rng),
            Crash::Pages(_) => {
                for change in &self.changes {
                    change.apply_pages(&mut bytes, rng);
                }
            }
        }
        Self { visible: bytes.clone(), durable: bytes, changes: Vec::new() }
    }

    fn keep_prefix(&self, bytes: &mut Vec<u8>, rng: &mut Rng) {
        let keep = rng.below(self.changes.len() as u64 + 1) as usize;
        for change in &self.changes[..keep] {
            change.apply(bytes);
        }
        if let Some(Change::Write { offset, data }) = self.changes.get(keep) {
            // Tear the next write: keep it only up to a random sector boundary, counted from the
            // start of the file.
            let sectors = (offset + data.len()) / SECTOR - offset / SECTOR;
            let cut = (offset / SECTOR + rng.below(sectors as u64 + 1) as usize) * SECTOR;
            let len = cut.saturating_sub(*offset).min(data.len());
            overwrite(bytes, *offset, &data[..len]);
        }
    }
}

impl Change {
    fn apply(&self, bytes: &mut Vec<u8>) {
        match self {
            Self::Resize(len) => {
                bytes.clear();
                bytes.resize(*len, 0);
            }
            Self::Write { offset, data } => overwrite(bytes, *offset, data),
        }
    }

    /// Applies random pages of the change.
    fn apply_pages(&self, bytes: &mut Vec<u8>, rng: &mut Rng) {
        match self {
            Self::Resize(_) => {
                if rng.below(2) == 0 {
                    self.apply(bytes);
                }
            }
            Self::Write { offset, data } => {
                let mut at = 0;
                while at < data.len() {
                    let len = (PAGE - (offset + at) % PAGE).min(data.len() - at);
                    if rng.below(2) == 0 {
                        overwrite(bytes, offset + at, &data[at..at + len]);
                    }
                    at += len;
                }
            }
        }
    }
}

fn overwrite(bytes: &mut Vec<u8>, offset: usize, data: &[u8]) {
    if data.is_empty() {
        return;
    }
    let end = offset + data.len();
    if bytes.len() < end {
        bytes.resize(end, 0);
    }
    bytes[offset..end].copy_from_slice(data);
}

/// A small random number generator (`splitmix64`).
#[derive(Debug)]
pub(super) struct Rng(u64);

impl Rng {
    pub(super) const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// A number below `bound`, or zero if `bound` is zero.
    pub(super) fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)).checked_rem(bound).unwrap_or(0)
    }
}
