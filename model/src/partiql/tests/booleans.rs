//! Conditions as Boolean values.

use super::*;

#[test]
fn a_condition_is_a_boolean_value() {
    let mut table = Table::default();
    for rest in [r#"1, city: "Oslo", b: true"#, r#"2, city: "Bonn", b: false"#, "3, b: false", "4"]
    {
        table.put(&format!(r#"{{album: "a", track: {rest}}}"#));
    }
    for (condition, tracks) in [
        ("attribute_exists(city) = true", "12"),
        ("attribute_exists(city) = ?", "34"),
        ("attribute_not_exists(city) <> TRUE", "12"),
        ("false != begins_with(city, 'O')", "1"),
        ("NOT contains(city, 'nn') = false", "2"),
        ("attribute_type(b, 'BOOL') = attribute_exists(city)", "124"),
        ("b = attribute_exists(city)", "13"),
        ("attribute_exists(city) <> b", "24"),
        ("attribute_exists(city) = 'true'", ""),
        ("attribute_exists(city) IN [true, false]", "1234"),
        ("attribute_exists(city) NOT IN [true, 1]", "34"),
        ("(track = 1 OR track = 3) = false", "24"),
        ("false = (track > 1)", "1"),
        ("city IS MISSING = false = true", "12"),
        ("track = 2 AND attribute_exists(city) = true", "2"),
    ] {
        let text = format!("SELECT * FROM tracks WHERE album = 'a' AND {condition}");
        let found = table.run(&plan(&text, &[false.into()]).expect(condition)).expect(condition);
        let found: String = found.iter().map(|item| show(&item["track"])).collect();
        assert_eq!(found, tracks, "{condition}");
    }
}
