//! Finds the bytes that a JSON string cannot contain: quotes, backslashes and control characters.
//! It tests eight bytes at a time, because most strings of items are too short for wider vectors.

const ONES: u64 = u64::MAX / 255;

const fn needs_escape(byte: u8) -> bool {
    matches!(byte, b'"' | b'\\' | ..0x20)
}

/// Zero if no byte needs an escape. Otherwise, its lowest set bit is in the first such byte.
#[inline(always)]
fn escapes_in(word: u64) -> u64 {
    let below = |word: u64, limit: u64| word.wrapping_sub(ONES * limit) & !word;
    let equal = |byte: u8| below(word ^ (ONES * u64::from(byte)), 1);
    (below(word, 0x20) | equal(b'"') | equal(b'\\')) & (ONES << 7)
}

/// The number of bytes before the first that needs an escape.
#[inline]
pub(super) fn plain_len(text: &[u8]) -> usize {
    let (words, rest) = text.as_chunks();
    for (at, word) in words.iter().enumerate() {
        let escapes = escapes_in(u64::from_le_bytes(*word));
        if escapes != 0 {
            return at * 8 + escapes.trailing_zeros() as usize / 8;
        }
    }
    words.len() * 8 + rest.iter().take_while(|byte| !needs_escape(**byte)).count()
}

/// Whether any byte needs an escape. The last word overlaps the one before it.
#[inline(always)]
pub(super) fn has_escapes(text: &[u8]) -> bool {
    let of_word = |word: &[u8; 8]| escapes_in(u64::from_le_bytes(*word));
    if let Some(last) = text.last_chunk() {
        of_word(last) != 0 || text.as_chunks().0.iter().any(|word| of_word(word) != 0)
    } else if let (Some(first), Some(last)) = (text.first_chunk(), text.last_chunk()) {
        let half = |half: &[u8; 4]| u64::from(u32::from_le_bytes(*half));
        escapes_in(half(first) << 32 | half(last)) != 0
    } else {
        text.iter().any(|byte| needs_escape(*byte))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_byte_is_found_at_each_position() {
        for (len, at) in (1..26).flat_map(|len| (0..len).map(move |at| (len, at))) {
            for (byte, filler) in (0..=255).flat_map(|byte| b" #]\xa2".map(|it| (byte, it))) {
                let mut text = vec![filler; len];
                text[at] = byte;
                assert_eq!(has_escapes(&text), needs_escape(byte), "{text:?}");
                assert_eq!(plain_len(&text), if needs_escape(byte) { at } else { len }, "{text:?}");
            }
        }
    }
}
