//! Converts items to Parquet and back.
