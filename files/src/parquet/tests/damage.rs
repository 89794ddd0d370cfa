//! Damaged and oversized files are refused.

use super::*;

#[test]
fn no_changed_byte_causes_a_crash() {
    let file = fixture("deltas");
    let names = Vec::from_iter((0..140).map(|at| AttributeValue::from(format!("n{at}"))));
    let rows = read_bytes(file.clone()).unwrap();
    assert!(matches!(&rows[..], [Change::Put(first), _] if first["a"] == names.into()));
    for at in 0..file.len() {
        assert!(read_bytes(file[..at].to_vec()).unwrap_err().contains("cut short"));
        // The last one makes a count huge.
        for bytes in [&[file[at] ^ 1][..], &[0], &[0xfe, 0xff, 0xff, 0xff, 0xff, 0x7f]] {
            let mut changed = file.clone();
            changed[at..].iter_mut().zip(bytes).for_each(|(old, new)| *old = *new);
            assert!(read_bytes(changed).ok().is_none_or(|rows| rows.len() == 2));
        }
    }
}

#[test]
fn a_changed_value_in_a_dump_is_detected() {
    let (mut file, _) = round_trip(&"a string".parse().unwrap(), &[item("a", "some text")]);
    let gzip = file.windows(2).position(|bytes| bytes == b"\x1f\x8b").unwrap();
    file[gzip + 20] ^= 1;
    let why = read_bytes(file).unwrap_err();
    assert!(why.starts_with("column \"a\": the Parquet file is damaged"), "{why}");
}

fn refusal_of(footer: &[u8]) -> String {
    let file = [&b"PAR1"[..], footer, &(footer.len() as u32).to_le_bytes(), b"PAR1"].concat();
    read_bytes(file).unwrap_err()
}

#[test]
fn a_huge_list_is_refused_before_the_library_reserves_memory() {
    // A schema with only its root, no rows, and 2^21 empty row groups.
    let mut footer = b"\x15\x02\x19\x1c\x48\x01a\0\x16\0\x19\xfc\x80\x80\x80\x01".to_vec();
    footer.resize(footer.len() + (1 << 21) + 1, 0);
    assert!(refusal_of(&footer).contains("its footer is invalid"));
}

#[test]
fn a_deep_schema_is_refused_before_it_overflows_the_stack() {
    // 65,536 optional groups, each with one field.
    let groups = b"\x35\x02\x18\x01a\x15\x02\0".repeat(1 << 16);
    let footer = [&b"\x15\x02\x19\xfc\x80\x80\x04"[..], &groups, b"\0"].concat();
    assert!(refusal_of(&footer).contains("schema is too large"));
}

#[test]
fn a_field_with_a_wrong_type_cannot_hide_other_fields() {
    // Each declares a binary. The library would read its length as a number, and go on inside it.
    for (field, rest) in [
        ("the file's rows", &b"\0\x18\x02\x19\x0c\0"[..]),
        ("a row group's size", b"\0\x16\0\x19\x1c\x19\x0c\x18\x02\x16\0\0\0"),
        ("a decimal's scale", b"\x6c\x5c\x18\x02\x15\x02\0\0\0\x16\0\x19\x0c\0"),
    ] {
        let why = refusal_of(&[&b"\x15\x02\x19\x1c\x48\x01a"[..], rest].concat());
        assert!(why.contains("its footer is invalid"), "{field}: {why}");
    }
}
