//! Finds the replicas that differ, from their checksums. Does no IO.

use stator_storage::partition::PartitionChecksum;

/// The checksum of a replica, or why there is none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChecksumResult {
    Sum(PartitionChecksum),
    /// The replica contains corrupt or unreadable data.
    Damaged(String),
    /// The replica could not be compared, for the given reason.
    Unknown(String),
}

impl ChecksumResult {
    pub(super) const fn sum(&self) -> Option<&PartitionChecksum> {
        match self {
            Self::Sum(sum) => Some(sum),
            Self::Damaged(_) | Self::Unknown(_) => None,
        }
    }

    /// The reason that there is no checksum.
    pub(super) fn reason(self) -> Option<String> {
        match self {
            Self::Sum(_) => None,
            Self::Damaged(why_not) | Self::Unknown(why_not) => Some(why_not),
        }
    }
}

/// The result of comparing a partition's replicas. In the masks, bit 0 is the first replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Verdict {
    /// Whether any replica is damaged, differs from another one, or does not match its own recorded
    /// item count and size.
    pub(super) differs: bool,
    /// The replicas that are known to be wrong.
    pub(super) suspects: u64,
    /// The replicas that equal the majority.
    pub(super) intact: u64,
}

impl Verdict {
    /// Whether all replicas are equal.
    pub(super) const fn is_equal(self, replicas: usize) -> bool {
        !self.differs && replicas > 0 && self.intact.count_ones() as usize == replicas
    }

    /// Returns the new mask of suspects, given the mask `before` this comparison. A suspect is
    /// cleared when it equals the majority. The mask always has fewer than half of the replicas, so
    /// that the others keep a quorum.
    pub(super) fn suspects_after(self, replicas: usize, before: u64) -> u64 {
        let are_few = |suspects: &u64| 2 * (suspects.count_ones() as usize) < replicas;
        let still = before & !self.intact;
        [self.suspects | still, self.suspects, still].into_iter().find(are_few).unwrap_or(0)
    }
}

/// Compares checksums, in the order of the members. `is_whole` means that they cover all items, so
/// the count of items must match the replica's record.
pub(super) fn judge(sums: &[ChecksumResult], is_whole: bool) -> Verdict {
    let checksums = || sums.iter().filter_map(ChecksumResult::sum);
    let are_same = |one: &PartitionChecksum, other: &PartitionChecksum| {
        (one.sum, one.counted) == (other.sum, other.counted)
    };
    let is_wrong = |summed: &ChecksumResult| match summed {
        ChecksumResult::Sum(sum) => is_whole && sum.counted != sum.recorded,
        ChecksumResult::Damaged(_) => true,
        ChecksumResult::Unknown(_) => false,
    };
    let is_in_majority = |summed: &ChecksumResult| {
        let same = |sum| checksums().filter(|other| are_same(sum, other)).count();
        summed.sum().is_some_and(|sum| 2 * same(sum) > sums.len())
    };
    let has_majority = sums.iter().any(is_in_majority);
    // Faulty replicas become suspects only if an intact one remains. Otherwise no replica could
    // serve.
    let has_intact_replica = sums.iter().any(|summed| summed.sum().is_some() && !is_wrong(summed));
    let is_suspect = |summed: &ChecksumResult| {
        is_wrong(summed) && has_intact_replica
            || summed.sum().is_some() && has_majority && !is_in_majority(summed)
    };
    let mask = |predicate: &dyn Fn(&ChecksumResult) -> bool| {
        let ranked = (0..64u64).zip(sums).filter(|(_, summed)| predicate(summed));
        ranked.fold(0u64, |mask, (rank, _)| mask | 1 << rank)
    };
    let all_equal = checksums().zip(checksums().skip(1)).all(|(one, other)| are_same(one, other));
    Verdict {
        differs: !all_equal || sums.iter().any(is_wrong),
        suspects: mask(&is_suspect),
        intact: mask(&|summed| is_in_majority(summed) && !is_wrong(summed)),
    }
}

#[cfg(test)]
mod tests;
