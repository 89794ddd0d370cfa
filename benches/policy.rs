//! Measures what a policy adds to a request: finding the permissions that it needs, and deciding.

use std::hint::black_box;

use criterion::Criterion;
use stator::api::GetItem;
use stator::{Item, Request};
use stator_model::policy::Decision;
use stator_proto::policy::{self, Role, policy_of_roles};

fn main() {
    let key = Item::from([("id".to_owned(), "acme#1".into())]);
    let get = Request::from(GetItem { table_name: "music-19".into(), key, ..GetItem::default() });
    let tables: Vec<_> = (0..20).map(|number| format!("music-{number}")).collect();
    let tenant = r#"{"Statement": [
        {"Effect": "Deny", "Action": "dynamodb:*", "Resource": "arn:aws:dynamodb:*:*:table/*-private"},
        {"Effect": "Allow", "Action": "dynamodb:*", "Resource": "arn:aws:dynamodb:*:*:table/music*",
         "Condition": {"ForAllValues:StringLike": {"dynamodb:LeadingKeys": "acme#*"}}}]}"#;
    let mut criterion = Criterion::default().configure_from_args();
    for (name, text) in [
        ("role", policy_of_roles(&[Role::ReadWrite], &["music*".to_owned()])),
        ("twenty_tables", policy_of_roles(&[Role::ReadWrite, Role::Stream], &tables)),
        ("tenant", tenant.to_owned()),
    ] {
        let policy = policy::parse(&text).expect("a valid policy");
        let is_allowed = |request: &Request| {
            request.needs().iter().all(|need| match policy.decide(need.action, need.resource) {
                Decision::ForKeys(lists) => lists[0][0].matches(black_box("acme#1")),
                decision => decision == Decision::Allowed,
            })
        };
        assert!(is_allowed(&get));
        criterion
            .bench_function(&format!("policy/{name}"), |b| b.iter(|| is_allowed(black_box(&get))));
    }
    criterion.final_summary();
}
