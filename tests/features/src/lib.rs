//! Has no code. Its manifest gives dependencies the same features in `cargo test -p CRATE` as in
//! `cargo test --workspace`, so that cargo compiles them once.
