//! Compares all replicas with `stator admin verify`.

use std::path::Path;

use serde_json::Value;
use stator_test_support::process::{CommandResult, eventually, finish, program};

/// The number of replicas of a partition.
const REPLICAS: usize = 3;

/// Compares all replicas of all partitions, including the catalog's. Returns the number of items,
/// including the entries of global indexes.
///
/// # Errors
/// The replicas differ, or could not be compared in time.
pub(crate) fn verify(dir: &Path, endpoints: &[String], partitions: usize) -> Result<u64, String> {
    let mut output = None;
    let is_over =
        |ended: &CommandResult| ended.code == Some(0) || ended.out.contains("\"different\"");
    // A replica that cannot be compared yet is still catching up.
    eventually(|| {
        let mut command = program(dir);
        command.args(["admin", "verify", "--output", "json", "--endpoints"]);
        command.arg(endpoints.join(","));
        is_over(output.insert(finish(command, "")))
    });
    let output = output.expect("the command has run");
    if output.code != Some(0) {
        return Err(format!("the replicas differ: {}{}", output.err, output.out));
    }
    let compared = output.lines();
    let replicas = |of: &Value| of["replicas"].as_array().map_or(0, Vec::len);
    // The catalog has one partition more.
    if compared.len() != partitions + 1 || compared.iter().any(|of| replicas(of) != REPLICAS) {
        return Err(format!("not {REPLICAS} replicas of {partitions} partitions: {compared:?}"));
    }
    Ok(compared.iter().filter_map(|of| of["replicas"][0]["items"].as_u64()).sum())
}
