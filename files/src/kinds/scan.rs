//! The output of `aws dynamodb scan` and `query`, and answers of SDKs saved as JSON: an object with an array of
//! `Items`. Several pages can follow each other.

use super::{Input, Kind};
use crate::json::Layout;

/// The top-level JSON members that the output of a Scan or Query can have.
const MEMBERS: [&str; 7] = [
    "Items",
    "Count",
    "ScannedCount",
    "ConsumedCapacity",
    "LastEvaluatedKey",
    "NextToken",
    "ResponseMetadata",
];

const LAYOUT: Layout = Layout::Members(|name| match name {
    "Items" => Some(&Layout::List(&Layout::Object)),
    "LastEvaluatedKey" | "NextToken" => Some(&Layout::Mark),
    _ => None,
});

/// The warning for a file that ends before the last page of the Scan or Query.
const INCOMPLETE: &str = "the file is incomplete: its last page has a LastEvaluatedKey or NextToken, so more items follow in the table. Save and load the other pages, too";

pub(crate) const KIND: Kind = Kind {
    name: "output of a scan",
    is: |sample| !sample.is_array && sample.has("Items", b'[') && sample.has_only(&MEMBERS),
    read: |input: Input<'_>| {
        let (mut notes, is_marked) = input.read_json(&LAYOUT, &mut |_| Ok(()))?;
        notes.extend(is_marked.then(|| INCOMPLETE.to_owned()));
        Ok(notes)
    },
};
