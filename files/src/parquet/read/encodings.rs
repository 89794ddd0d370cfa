//! The parts of Parquet's encodings that the bounds need. `None` means that the bytes are invalid.

use bytes::{Buf, Bytes};

pub(super) fn varint(from: &mut impl Buf) -> Option<usize> {
    let mut value = 0_u64;
    for shift in (0..64).step_by(7) {
        let byte = from.try_get_u8().ok()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return value.try_into().ok();
        }
    }
    None
}

/// Skips integers in the encoding `DELTA_BINARY_PACKED`, of which there may be `count_max`.
pub(super) fn skip_deltas(from: &mut &[u8], count_max: usize) -> Option<()> {
    let (block, miniblocks, count) = (varint(from)?, varint(from)?, varint(from)?);
    let per_miniblock = block.checked_div(miniblocks).filter(|_| count <= count_max)?;
    // The first value is in the header.
    varint(from)?;
    let mut left = count.saturating_sub(1);
    while left > 0 {
        varint(from)?;
        for width in from.split_off(..miniblocks)? {
            if left > 0 {
                from.split_off(..per_miniblock.checked_mul((*width).into())? / 8)?;
                left = left.saturating_sub(per_miniblock);
            }
        }
    }
    Some(())
}

/// Levels of up to 8 bits, in runs that are repeated or bit-packed.
#[derive(Default)]
pub(super) struct LevelDecoder {
    data: Bytes,
    width: u32,
    /// The remaining length of the current run.
    left: usize,
    repeated: Option<u8>,
    bits: u32,
    bit_count: u32,
}

impl LevelDecoder {
    pub(super) fn new(data: Bytes, level_max: i16) -> Self {
        Self { data, width: i16::BITS - level_max.leading_zeros(), ..Self::default() }
    }

    pub(super) fn read(&mut self) -> Option<i16> {
        if self.width == 0 {
            return Some(0);
        }
        while self.left == 0 {
            let header = varint(&mut self.data)?;
            (self.left, self.repeated) = match header & 1 {
                0 => (header >> 1, Some(self.data.try_get_u8().ok()?)),
                _ => ((header >> 1).checked_mul(8)?, None),
            };
        }
        self.left -= 1;
        if let Some(level) = self.repeated {
            return Some(level.into());
        }
        if self.bit_count < self.width {
            self.bits |= u32::from(self.data.try_get_u8().ok()?) << self.bit_count;
            self.bit_count += 8;
        }
        let level = self.bits & ((1 << self.width) - 1);
        self.bits >>= self.width;
        self.bit_count -= self.width;
        level.try_into().ok()
    }
}
