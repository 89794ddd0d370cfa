//! A program of the released version compiles and runs.

use stator::Client;

use stator_test_support::process::Node;

#[expect(
    clippy::needless_borrows_for_generic_args,
    reason = "the released program must not be edited"
)]
#[path = "../../released/497485c/program/mod.rs"]
mod released;

#[tokio::test(flavor = "multi_thread")]
async fn the_released_program_runs_embedded() {
    let database = stator::in_memory().await.expect("opens");
    released::run(&database.client()).await.expect("it works");
    released::run_in_process().await.expect("it works");
}

#[test]
fn the_released_program_runs_without_a_runtime() {
    released::run_blocking().expect("it works");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_released_program_runs_against_a_node() {
    let node = Node::start();
    let endpoint = node.database.endpoints();
    released::run(&Client::connect(endpoint).expect("an endpoint")).await.expect("it works");
    released::run_connected(endpoint).await.expect("it works");
}

#[test]
fn errors_keep_their_numbers() {
    use stator::ErrorKind::{InternalServerError, ResourceNotFound, Unavailable};
    let numbers = [ResourceNotFound, Unavailable, InternalServerError].map(|kind| kind as u8);
    assert_eq!(numbers, [2, 10, 14]);
}
