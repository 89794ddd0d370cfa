//! Statements that are refused, and why.

use super::*;

const NO_RIGHT_SIDE: &str = "Missing right-hand side expression of infix operator";

#[test]
fn broken_conditions_have_dynamodbs_texts_in_all_statements() {
    for (why, conditions) in [
        ("Unexpected term", &["", "NOT", "(", "a IN ()", "a IN [1,]", "size(", "(a = )"][..]),
        (NO_RIGHT_SIDE, &["a = 1 AND", "a = 1 or -- b", "a <", "a NOT IN", "a BETWEEN", "a IS"]),
        ("Unexpected operator", &["IS NULL", "= 1", "a == 1", "a = 1 AND OR b = 1", "IN (1)"]),
        ("Unexpected keyword", &["ORDER BY a", "a = WHERE"]),
        ("", &["a = 1 # note", "a = 'open", "\"a = 1", "= 1 && b", "a = ‘b’", "!a", "a = `b"]),
    ] {
        let why = format!("Statement wasn't well formed, can't be processed: {why}");
        for start in ["SELECT * FROM tracks", "UPDATE tracks SET a = 1", "DELETE FROM tracks"] {
            for condition in conditions {
                assert_eq!(refused(&format!("{start} WHERE {condition}"), &[]), why, "{condition}");
            }
        }
    }
}

#[test]
fn aliases_are_refused_with_and_without_as() {
    for form in [
        "SELECT * FROM tracks # WHERE a = 1",
        "SELECT * FROM tracks.i #",
        "SELECT a #, b FROM tracks",
        "UPDATE tracks # SET a = 1",
        "FROM tracks # WHERE a = 1 REMOVE b",
        "DELETE FROM tracks # WHERE t.a = 1",
        "EXISTS(SELECT * FROM tracks #)",
    ] {
        for text in ["t", "as t", "\"t\""].map(|alias| form.replace('#', alias)) {
            assert_eq!(refused(&text, &[]), "Aliasing is not supported", "{text}");
        }
    }
}

#[test]
fn an_invalid_number_is_refused_with_its_path() {
    for number in ["1e126", "-1e126", "1e-131", &"1".repeat(39)] {
        let error = number.parse::<crate::number::Number>().expect_err(number);
        for (form, path) in [
            ("INSERT INTO tracks VALUE {'a': #}", ""),
            ("INSERT INTO tracks VALUE {'l': [1], 'm': {'w': 1, 'x': #}}", ".x"),
            ("UPDATE tracks SET a = {'x': [0, {'y': #}]}", ".x[1].y"),
            ("SELECT * FROM tracks WHERE a = <<1, #>>", ""),
        ] {
            let why = format!("{} under root{path}", error.message());
            assert_eq!(refused(&form.replace('#', number), &[]), why);
        }
    }
}

#[test]
fn texts_that_are_not_statements_are_refused() {
    let cases = [
        ("", "Expected data manipulation"),
        ("SELEC * FROM tracks", "Expected data manipulation"),
        ("TRUNCATE tracks", "Unexpected token after expression"),
        ("SELECT * WHERE a = 1", "Expected FROM after SELECT list"),
        (
            "SELECT * FROM tracks; SELECT",
            "Unexpected token after semicolon. (Only one query is allowed.)",
        ),
        ("SELECT * FROM tracks WERE a = 1", "Unexpected token after expression"),
        ("INSERT INTO tracks t VALUE {'a': 1}", "Unexpected token after expression"),
        ("INSERT INTO tracks VALUE {'a': 1e126} t", "Unexpected token after expression"),
        ("INSERT INTO tracks VALUE", "Unexpected term"),
        ("SELECT", "Unexpected term"),
        ("SELECT * FROM", "Unexpected term"),
        ("SELECT a. FROM tracks", "Invalid path dot component"),
        ("UPDATE tracks SET a =", "Unexpected term"),
        ("UPDATE tracks SET a = a +", NO_RIGHT_SIDE),
        ("SELECT from FROM tracks", "Unexpected keyword"),
        ("SELECT * FROM tracks WHERE a", "Unexpected term"),
        ("SELECT * FROM tracks WHERE a IS b", "Expected type name"),
        ("SELECT * FROM tracks /* open", ""),
        ("EXISTS(DELETE FROM tracks)", "Expected SELECT after EXISTS"),
        ("EXISTS(SELECT * FROM tracks", "Expected RIGHT_PAREN"),
        ("EXISTS(SELECT * FROM tracks) AND a = 1", "Unexpected token after expression"),
        ("DELETE tracks", "Expected FROM after DELETE"),
        ("UPDATE tracks WHERE a = 1", "Expected data manipulation"),
        ("FROM tracks WHERE a = 1", "Expected data manipulation"),
        ("INSERT INTO tracks VALUES ('a')", "Expected LEFT_PAREN for row value constructor"),
    ];
    for (text, why) in cases {
        let why = format!("Statement wasn't well formed, can't be processed: {why}");
        assert_eq!(refused(text, &[]), why, "{text}");
    }
}

#[test]
fn statements_that_the_table_cannot_run_are_refused() {
    let no_key = "Where clause does not contain a mandatory equality on all key attributes";
    let cases = [
        ("DELETE FROM tracks", no_key),
        ("DELETE FROM tracks WHERE album = 'Tides' AND track > 1", no_key),
        ("UPDATE tracks SET a = 1 WHERE album = 'Tides' OR track = 1", no_key),
        (
            "DELETE FROM tracks WHERE album = 'Tides' AND album = 'Moon' AND track = 1",
            "Multiple conditions on same key album. Only single item Update/Insert/Delete are supported",
        ),
        (
            "SELECT * FROM tracks WHERE album = true",
            "Key value must be of type S, N, or B. Key name: album, Key type: BOOL",
        ),
        (
            "SELECT * FROM tracks WHERE album = 1 AND track = 1",
            "Key attribute's data type should match its data type in table's schema: Key album",
        ),
        (
            "INSERT INTO tracks VALUE {'album': 'Tides', 'track': 'one'}",
            "Key attribute's data type should match its data type in table's schema: Key track",
        ),
        (
            "INSERT INTO tracks VALUE {'album': [], 'track': 1}",
            "Key attribute's data type should match its data type in table's schema: Key album",
        ),
        (r#"SELECT * FROM tracks."by-mood""#, "The table does not have the specified index"),
        (
            r#"SELECT * FROM tracks."by-label" WHERE label = 'x' AND NOT (b = 1 OR album = 'y') AND a.c = b"#,
            "One or more parameter values were invalid: Secondary index by-label does not project one or more filter \
             attributes: [b, a]",
        ),
        (
            r#"UPDATE tracks."by-year" SET a = 1 WHERE album = 'Tides'"#,
            "This operation is not supported on an index",
        ),
        ("SELECT COUNT(*) FROM tracks", "Unexpected path component at 1:8:5"),
        ("SELECT *\nFROM tracks LIMIT 5", "Unsupported clause: LIMIT at 2:13:5"),
        ("SELECT a AS b FROM tracks", "Aliasing is not supported"),
        ("SELECT a, b, a FROM tracks", "Duplicate identifiers in select clause: a"),
        ("SELECT * FROM tracks WHERE foo(a) = 1", "Unrecognized function: foo at 1:28:3"),
        (
            "INSERT INTO tracks VALUE {'album': 'Tides'} RETURNING ALL OLD *",
            "RETURNING is not supported in INSERT",
        ),
        (
            "SELECT l[9999999999] FROM tracks",
            "List index is not within the allowable range; index: [9999999999] at 1:10:10",
        ),
        (
            "SELECT * FROM tracks ORDER BY track",
            "Must have WHERE clause in the statement when using ORDER BY clause.",
        ),
        (
            "SELECT * FROM tracks WHERE track = 1 ORDER BY track",
            "Must have at least one non-optional hash key condition in WHERE clause when using ORDER BY clause.",
        ),
        (
            "SELECT * FROM tracks WHERE album = 'Tides' ORDER BY year",
            "Attribute year in ORDER BY clause must be part of the primary key",
        ),
        (
            "SELECT * FROM tracks WHERE album IN ['Tides', 'Moon'] ORDER BY track",
            "Must have hash key in ORDER BY clause when more than one hash key condition specified in WHERE clause.",
        ),
        (
            "SELECT * FROM tracks WHERE album = 'Tides' ORDER BY a.b",
            "Argument to ORDER BY must be of type VariableReference. Type: PATH at 1:53:1",
        ),
        (
            "DELETE FROM tracks WHERE album = 'Tides' AND track = 1 RETURNING ALL NEW *",
            "Invalid returning clause: RETURNING ALL NEW *. Only RETURNING ALL OLD * is allowed in DELETE statements.",
        ),
        (
            "INSERT INTO tracks VALUE {'album': <<1, 'a'>>}",
            "Unsupported data type in Bag. DynamoDB only supports either numbers or strings in bags",
        ),
        ("INSERT INTO tracks VALUE {'album': <<>>}", "Empty bags are not supported"),
        (
            "UPDATE tracks SET a = set_add(b, <<1>>) WHERE album = 'Tides' AND track = 1",
            "The first argument to SET_ADD must equal the assignment value at 1:23:7",
        ),
        (
            "SELECT * FROM tracks WHERE a IN []",
            "IN operator must have a left hand argument of type Variable Reference and right hand argument of type \
             Seq with at least one member",
        ),
    ];
    for (text, why) in cases {
        assert_eq!(refused(text, &[]), why, "{text}");
    }
    let consistent = ReadOptions { consistent_read: true, ..ReadOptions::default() };
    for (index, is_refused) in [("by-genre", true), ("by-year", false)] {
        let statement = Statement::parse(&format!(r#"SELECT * FROM tracks."{index}""#), &[]);
        let plan = statement.expect("valid").plan(&schema(), &[by_genre()], consistent.clone());
        let text = "Strongly consistent read is not supported on Global Secondary Indexes";
        assert_eq!(plan.is_err_and(|error| error.message() == text), is_refused, "{index}");
    }
    let mut table = Table::default();
    table.put(r#"{album: "Tides", track: 1}"#);
    assert_eq!(
        table.answer("UPDATE tracks SET track = 2 WHERE album = 'Tides' AND track = 1"),
        "ValidationException: Cannot update attribute track. This attribute is part of the key"
    );
    assert_eq!(
        table.answer("SELECT * FROM tracks WHERE begins_with(title, 1)"),
        "ValidationException: Incorrect operand type for operator or function; operator or function: begins_with, \
         operand type: N"
    );
}

#[test]
fn size_and_nesting_are_bounded() {
    let head = "SELECT * FROM tracks WHERE a = 1";
    let text = format!("{head}{}", " ".repeat(8192 - head.len()));
    plan(&text, &[]).expect("a statement of 8,192 characters");
    let why = refused(&format!("{text} "), &[]);
    assert!(why.starts_with("1 validation error detected: Value 'SELECT"), "{why}");
    assert!(why.ends_with("Member must have length less than or equal to 8192"), "{why}");

    let nested = |[start, open, inner, close]: [&str; 4], times| {
        let text = format!("{start}{}{inner}{}", open.repeat(times), close.repeat(times));
        plan(&format!("SELECT * FROM tracks WHERE {text}"), &[])
    };
    let forms = [
        ["", "(", "a = 1", ")"],
        ["a = ", "[", "1", "]"],
        ["a = ", "{'a':", "1", "}"],
        ["a = ", "size(", "a", ")"],
    ];
    for form in forms {
        nested(form, 31).expect("31 levels");
        nested(form, 32).expect_err("32 levels");
        nested(form, 400).expect_err("400 levels");
    }
    nested(["", "NOT ", "a = 1", ""], 1000).expect("any number of NOT");
}

#[test]
fn keys_of_several_types_are_refused() {
    // Use enough keys that sorting would panic if values of mixed types were not refused first.
    let keys = [
        24, 54, 51, 25, 17, 66, 87, 83, 58, 63, 92, 31, 6, 91, 62, 21, 16, 0, 53, 57, 79, 42, 49,
        41,
    ];
    let keys = keys.map(|key| if key == 0 { "'a'".to_owned() } else { key.to_string() });
    let error = refused(&format!("SELECT * FROM tracks WHERE album IN [{}]", keys.join(",")), &[]);
    assert!(error.contains("type"), "{error}");
}

#[test]
fn alternatives_that_read_the_same_items_are_refused() {
    let overlapping = "Overlapping conditions with range keys are not supported in where clause";
    for (condition, is_refused) in [
        ("album = 'a' AND (track > 1 OR track < 4)", true),
        ("album = 'a' AND (track <= 2 OR track >= 2)", true),
        ("album = 'a' AND (track <= 2 OR track > 2)", false),
        ("album = 'a' AND (track BETWEEN 1 AND 3 OR 3 = track)", true),
        ("album = 'a' AND track IN [4, 2, 4]", true),
        ("album = 'a' AND track IN [4, 2]", false),
        ("album = 'a' AND track > 1 AND track < 4", false),
        ("album = 'a' AND (track = 1 OR track = 2 AND year = 2)", false),
        ("album = 'a' AND (track = 1 OR year = 2)", true),
        ("album = 'a' AND (year = 1 OR year = 2)", false),
        ("album = 'a' AND year = 1 OR album = 'a' AND year = 2", true),
        ("album = 'a' AND track = 1 OR album = 'a' AND track = 2", false),
        ("album = 'a' AND track = 1 OR album = 'b' AND track = 1", false),
        ("album IN ['a', 'b', 'a']", true),
        ("album = 'a' AND album IN ['a', 'b']", false),
        ("album = 'a' AND (track <> 2 OR track = 3)", false),
        ("album = 'a' AND (track <= 2 OR track >= 2) AND track <> 2", false),
        ("album = 'a' OR track = 1", false),
        (&format!("album = 'a' AND track IN [4, 4]{}", " AND track > 1".repeat(20)), true),
        ("track > 1 OR track < 4", false),
    ] {
        let plan = plan(&format!("SELECT * FROM tracks WHERE {condition}"), &[]);
        let error = plan.err().map(|error| error.message().to_owned());
        assert_eq!(error.as_deref(), is_refused.then_some(overlapping), "{condition}");
    }
}

#[test]
fn a_select_needs_at_most_100_requests() {
    let list = |count: usize, form: &str, between: &str| {
        let values = (0..count).map(|number| form.replace('#', &number.to_string()));
        values.collect::<Vec<_>>().join(between)
    };
    let albums = |count| format!("album IN [{}]", list(count, "'#'", ","));
    let tracks = |count| format!("track IN [{}]", list(count, "#", ","));
    for (condition, parts) in [
        (albums(50), Some(50)),
        (albums(51), Some(51)),
        (albums(100), Some(100)),
        (albums(101), None),
        (albums(500), None),
        (list(51, "album = '#'", " OR "), Some(51)),
        (list(101, "album = '#'", " OR "), Some(1)),
        (format!("{} OR album IN ['a', 'b']", albums(49)), Some(51)),
        (format!("album = 'a' AND {}", tracks(50)), Some(50)),
        (format!("album = 'a' AND {}", tracks(51)), Some(51)),
        (format!("album = 'a' AND {}", tracks(101)), None),
        (format!("{} AND {}", albums(10), tracks(5)), Some(50)),
        (format!("{} AND {}", albums(17), tracks(3)), Some(51)),
        (format!("{} AND {}", albums(17), tracks(100)), Some(17)),
        (format!("{} AND {} AND album = '1'", albums(60), tracks(2)), Some(2)),
        // Values that no sort key can have are not read.
        ("album = 'a' AND track IN [1, NULL, '', 2]".to_owned(), Some(2)),
        ("album = 'a' AND (track = 1 OR track = 'x' OR track = 2)".to_owned(), Some(2)),
        // Filters do not count, and a scan has no limit.
        (format!("{} AND year IN [{}]", albums(2), list(99, "#", ",")), Some(2)),
        (format!("album = 'a' AND ({})", list(60, "track <> #", " OR ")), Some(1)),
        (format!("{} OR year = 1", albums(51)), Some(1)),
        (tracks(51), Some(1)),
    ] {
        let plan = plan(&format!("SELECT * FROM tracks WHERE {condition}"), &[]);
        let found = plan.map(|plan| plan.parts).map_err(|error| error.message().to_owned());
        let too_many = "Too many decomposed read operations for a given query.".to_owned();
        assert_eq!(found, parts.ok_or(too_many), "{condition}");
    }
}

#[test]
fn lists_that_multiply_to_very_many_keys_find_their_items() {
    let list = |name: &str, quote: &str, numbers: std::ops::Range<u32>| {
        let values: Vec<_> = numbers.map(|number| format!("{quote}{number}{quote}")).collect();
        format!("{name} IN [{}]", values.join(","))
    };
    let (albums, tracks) = (list("album", "'", 0..100), list("track", "", 0..100));
    let mut table = Table::default();
    for (album, track) in [("99", 7), ("99", 100), ("a", 7)] {
        table.put(&format!(r#"{{album: "{album}", track: {track}}}"#));
    }
    for condition in [
        // The full product has 100^4 branches.
        format!("{albums}{}", format!(" AND {tracks}").repeat(3)),
        format!("({albums} OR {}) AND track = 7", list("album", "'", 50..150)),
        format!("({} OR album = '99') AND track = 7", list("album", "'", 40..100)),
        // Only the last album matches, so a truncated product would contain no key.
        format!("{albums} AND {tracks} AND {}", list("album", "'", 99..199)),
    ] {
        let plans = parts(&format!("SELECT * FROM tracks WHERE {condition}")).expect(&condition);
        let found: Vec<_> = plans.iter().flat_map(|plan| table.run(plan).expect("items")).collect();
        assert_eq!(found, [item(r#"{album: "99", track: 7}"#)], "{condition}");
    }
}
