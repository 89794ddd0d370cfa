//! Tests the results of random PartiQL statements against a simple reference evaluation of their
//! conditions.

use proptest::prelude::*;
use proptest::sample::select;

use super::*;

#[derive(Clone, Debug)]
enum Tree {
    Leaf(Leaf),
    Not(Box<Tree>),
    And(Box<Tree>, Box<Tree>),
    Or(Box<Tree>, Box<Tree>),
}

/// A comparison of one attribute with up to two numbers. For the string attribute `album`, the
/// numbers are converted to strings.
#[derive(Clone, Debug)]
struct Leaf {
    attribute: &'static str,
    test: &'static str,
    numbers: [i64; 2],
}

impl Leaf {
    fn value(&self, at: usize) -> AttributeValue {
        let number = self.numbers[at];
        if self.attribute == "album" { number.to_string().into() } else { number.into() }
    }

    fn text(&self) -> String {
        let literal = |at| match self.value(at) {
            AttributeValue::S(text) => format!("'{text}'"),
            other => show(&other),
        };
        let Self { attribute, test, .. } = self;
        match *test {
            "IS MISSING" | "IS NOT MISSING" => format!("{attribute} {test}"),
            "BETWEEN" => format!("{attribute} BETWEEN {} AND {}", literal(0), literal(1)),
            "IN" => format!("{attribute} IN [{}, {}]", literal(0), literal(1)),
            "reversed" => format!("{} < {attribute}", literal(0)),
            comparison => format!("{attribute} {comparison} {}", literal(0)),
        }
    }

    fn holds(&self, item: &Item) -> bool {
        let Some(found) = item.get(self.attribute) else {
            return matches!(self.test, "IS MISSING" | "<>");
        };
        let order = |at| crate::expr::condition::order(found, &self.value(at)).expect("one type");
        match self.test {
            "IS MISSING" => false,
            "IS NOT MISSING" => true,
            "=" => order(0).is_eq(),
            "<>" => order(0).is_ne(),
            "<" => order(0).is_lt(),
            ">=" => order(0).is_ge(),
            "reversed" => order(0).is_gt(),
            "BETWEEN" => order(0).is_ge() && order(1).is_le(),
            _ => order(0).is_eq() || order(1).is_eq(),
        }
    }
}

impl Tree {
    fn text(&self) -> String {
        match self {
            Self::Leaf(leaf) => leaf.text(),
            Self::Not(tree) => format!("NOT ({})", tree.text()),
            Self::And(a, b) => format!("({}) AND ({})", a.text(), b.text()),
            Self::Or(a, b) => format!("{} OR {}", a.text(), b.text()),
        }
    }

    fn holds(&self, item: &Item) -> bool {
        match self {
            Self::Leaf(leaf) => leaf.holds(item),
            Self::Not(tree) => !tree.holds(item),
            Self::And(a, b) => a.holds(item) && b.holds(item),
            Self::Or(a, b) => a.holds(item) || b.holds(item),
        }
    }
}

fn leaf() -> impl Strategy<Value = Tree> {
    // Favour equality tests on key attributes, so that the statements become GetItem and Query
    // requests as well as Scans.
    let attributes = vec!["album", "album", "track", "track", "year"];
    let tests = vec![
        "=",
        "=",
        "=",
        "=",
        "<>",
        "<",
        ">=",
        "reversed",
        "BETWEEN",
        "IN",
        "IS MISSING",
        "IS NOT MISSING",
    ];
    (select(attributes), select(tests), 0i64..4, 0i64..3).prop_map(
        |(attribute, test, low, more)| {
            Tree::Leaf(Leaf { attribute, test, numbers: [low, low + more] })
        },
    )
}

fn tree() -> impl Strategy<Value = Tree> {
    leaf().prop_recursive(4, 12, 2, |inner| {
        let and = (inner.clone(), inner.clone());
        let and = and.prop_map(|(a, b)| Tree::And(Box::new(a), Box::new(b)));
        let or = (inner.clone(), inner.clone());
        prop_oneof![
            4 => and,
            1 => or.prop_map(|(a, b)| Tree::Or(Box::new(a), Box::new(b))),
            1 => inner.prop_map(|tree| Tree::Not(Box::new(tree))),
        ]
    })
}

/// Items of three albums, some without a year.
fn table() -> Table {
    let mut table = Table::default();
    for album in 0..3 {
        for track in 0..4 {
            let year =
                if track == 1 { String::new() } else { format!(", year: {}", album + track) };
            table.put(&format!(r#"{{album: "{album}", track: {track}{year}}}"#));
        }
    }
    table
}

/// Compares the items of a statement's requests, in order, with the reference evaluation.
fn check_select(tree: &Tree) -> std::result::Result<(), TestCaseError> {
    let mut table = table();
    let wanted = table.0.values().map(|item| item.decode().expect("an item"));
    let wanted: Vec<_> = wanted.filter(|item| tree.holds(item)).collect();
    let plans = match parts(&format!("SELECT * FROM tracks WHERE {}", tree.text())) {
        Ok(plans) => plans,
        Err(error) => {
            prop_assert!(error.message().starts_with("Overlapping conditions"), "{}", error);
            return Ok(());
        }
    };
    let found: Vec<_> = plans.iter().flat_map(|plan| table.run(plan).expect("items")).collect();
    prop_assert_eq!(found, wanted);
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    fn a_select_returns_the_items_that_meet_its_condition(tree in tree()) {
        check_select(&tree)?;
    }

    /// Few random conditions both name partition keys and have alternatives. All of these do.
    #[test]
    fn a_select_of_several_keys_returns_each_item_once(
        first in 0i64..2,
        (a, b, c) in (leaf(), leaf(), tree()),
    ) {
        let albums = Tree::Leaf(Leaf { attribute: "album", test: "IN", numbers: [first, 2] });
        let either = Tree::Or(a.into(), Tree::And(b.into(), c.into()).into());
        check_select(&Tree::And(albums.into(), either.into()))?;
    }

    /// `EXISTS` is true exactly if its condition holds. Album 3 has no items.
    #[test]
    fn exists_checks_the_item_of_its_key(album in 0..4, track in 0..4, tree in tree()) {
        // A condition in `OR` cannot be taken for a part of the key.
        let text = format!(
            "EXISTS(SELECT * FROM tracks WHERE album = '{album}' AND ({} OR never = 1) AND track = {track})",
            tree.text()
        );
        let plan = TransactStatement::parse(&text, &[])?.plan(&schema(), false)?;
        let TransactPlan::Write(action) = plan else { panic!("not an action: {plan:?}") };
        let (check, table) = (action.prepare(&schema())?, table());
        let stored = table.0.get(check.key.bytes());
        prop_assert_eq!(stored.is_some(), album < 3);
        let holds = tree.holds(&stored.map(|item| item.decode().expect("an item")).unwrap_or_default());
        let is_false = matches!(check.evaluate(&schema(), stored)?, Decision::ConditionFailed { .. });
        prop_assert_eq!(is_false, !holds);
    }

    #[test]
    fn any_text_is_a_statement_or_refused(text in "([A-Za-z'\"(){}<>=?.,0-9-]| SELECT | FROM | WHERE | SET | AND ){0,60}") {
        let _ = plan(&text, &[1.into()]);
        for text in [format!("EXISTS({text}"), format!("EXISTS(SELECT * FROM t WHERE {text})"), text] {
            let _ = TransactStatement::parse(&text, &[1.into()]).and_then(|it| it.plan(&schema(), true));
        }
    }
}
