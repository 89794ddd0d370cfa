//! Positions and remedies of syntax errors.

use proptest::prelude::*;

use crate::partiql::{Diagnosis, TransactStatement};

#[test]
fn mistakes_have_a_position_and_a_remedy() {
    // `§` marks the position.
    for (marked, remedy) in [
        ("§SHOW TABLES", "stator table list"),
        ("§create table t (id int)", "stator table create"),
        ("§SELEC * FROM t", "mean SELECT?"),
        ("§hello", "starts with SELECT"),
        ("SELECT a §FORM t", "mean FROM?"),
        ("SELECT * FROM t §WERE a = 1", "mean WHERE?"),
        ("UPDATE t SET a = a + 5 §WERE id = 'b'", "mean WHERE?"),
        ("SELECT * FROM t WHERE §begin_with(a, 'b')", "mean begins_with?"),
        ("SELECT * FROM §music-copy", "\"music-copy\""),
        ("INSERT INTO §2024_logs VALUE {}", "\"2024_logs\""),
        ("SELECT * FROM t.§by-year", "\"by-year\""),
        ("SELECT * FROM t WHERE §first-name = 'a'", "\"first-name\""),
        ("SELECT * FROM §order", "\"order\""),
        ("SELECT §count(*) FROM t", "--count"),
        ("SELECT * FROM t §LIMIT 5", "--limit"),
        ("SELECT * FROM t WHERE é §LIKE 'a%'", "begins_with"),
        ("SELECT * FROM t WHERE a = §‘b’", "straight quotes"),
        ("SELECT * FROM t WHERE a = §'b", "Close this quote"),
        ("SELECT * FROM t WHERE a = §?", "question mark"),
        ("SELECT * FROM t WHERE§ -- a\n", "incomplete"),
        ("SELECT * FROM t §SELECT * FROM u", "semicolon"),
        ("INSERT INTO t §(a) VALUES (1)", "VALUE {"),
        ("INSERT INTO t VALUE {§\"a\": 1}", "single quotes"),
    ] {
        let found = Diagnosis::of(&marked.replace('§', "")).expect(marked);
        assert_eq!(marked.chars().nth(found.column - 1), Some('§'), "{found}");
        assert!(found.remedy.as_ref().is_some_and(|it| it.contains(remedy)), "{found}");
    }
    assert_eq!(
        Diagnosis::of("SELECT *\r\n\tFORM t").expect("invalid").to_string(),
        "At line 2, column 2:\n   FORM t\n   ^^^^\nDid you mean FROM?"
    );
}

proptest! {
    #[test]
    fn each_refused_text_has_a_diagnosis(
        text in "(SELECT a|SELECT . FROM t WHERE |INSERT INTO t|UPDATE t SET )?( AND |[-a1é.=(\\[{'\"#; \n]){0,8}",
    ) {
        let is_refused = TransactStatement::parse(&text, &[]).is_err();
        prop_assert_eq!(Diagnosis::of(&text).is_some(), is_refused);
    }
}
