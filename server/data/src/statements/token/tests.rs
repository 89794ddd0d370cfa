//! The tokens of pages.

use proptest::prelude::*;
use stator_model::partiql::ReadOptions;
use stator_model::{AttributeValue, Item};

use crate::statements::token;

/// Returns options that resume the statement's `part` after the key `name = 7`.
fn start(name: &str, part: usize) -> ReadOptions {
    let key = Item::from([(name.to_owned(), AttributeValue::from(7))]);
    ReadOptions { part, exclusive_start_key: Some(key), ..ReadOptions::default() }
}

#[test]
fn a_token_belongs_to_its_statement() {
    let hash = |text, parameters: &[&str]| {
        let parameters: Vec<_> =
            parameters.iter().map(|text| AttributeValue::from(*text)).collect();
        token::hash(text, &parameters)
    };
    let own = hash("SELECT * FROM music", &["a", "b"]);
    let starts = [start("id", 0), ReadOptions { part: 49, ..ReadOptions::default() }];
    for (start, is_split) in starts.into_iter().zip([false, true]) {
        assert_eq!(token::read(&token::write(own, &start, is_split), own), Ok((start, is_split)));
    }
    let token = token::write(own, &start("id", 0), false);
    for other in [
        hash("SELECT * FROM  music", &["a", "b"]),
        hash("SELECT * FROM music", &["a", "c"]),
        hash("SELECT * FROM music", &["ab", ""]),
    ] {
        let error = token::read(&token, other).expect_err("another statement");
        assert_eq!(error.message(), "NextToken does not match request");
    }
}

proptest! {
    #[test]
    fn a_damaged_token_is_invalid(name in "[a-z]{1,9}", at in any::<prop::sample::Index>(), new in "[A-Za-z0-9+/=]") {
        let start = start(&name, 1);
        let token = token::write(1, &start, false);
        let at = at.index(token.len());
        let damaged = format!("{}{new}{}", &token[..at], &token[at + 1..]);
        match token::read(&damaged, 1) {
            Ok((read, _)) => prop_assert_eq!((read, damaged), (start, token)),
            Err(error) => prop_assert_eq!(error.message(), "Invalid NextToken"),
        }
    }
}
