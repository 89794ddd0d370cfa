//! Contributor insights: whether nodes sample the keys of a table, for the console. A table's
//! options store the switches, and `activity` takes the sample.

pub mod operations;
