//! Steps that the tests share.

use stator_consensus::GroupId;

use crate::history::OpResult;
use crate::node::Token;
use crate::toy::Request;
use crate::world::{SECOND, World};

pub(crate) const GROUP: GroupId = GroupId(1);

pub(crate) fn put(world: &mut World, node: u64, value: u64) -> Token {
    world.submit(node, GROUP, Request::Put { key: 1, value })
}

/// Writes at the leader and waits for the answer.
pub(crate) fn put_and_wait(world: &mut World, value: u64) {
    let leader = world.await_leader(GROUP);
    let token = put(world, leader, value);
    await_result(world, token, &OpResult::Done);
}

pub(crate) fn await_result(world: &mut World, token: Token, result: &OpResult) {
    world.run_until("an answer", |world| world.history.result(token).is_some());
    assert_eq!(world.history.result(token), Some(result));
}

pub(crate) fn await_lease(world: &mut World, node: u64) {
    world.run_until("a lease", |world| {
        let clock = world.nodes[&node].clock(world.now);
        world.nodes[&node].views[&GROUP].begin(clock).is_some()
    });
}

/// Heals the network, restarts crashed nodes, waits until the replicas converge, and checks the
/// run.
pub(crate) fn heal_and_check(world: &mut World) {
    world.heal();
    for id in world.ids() {
        if !world.nodes[&id].is_up() {
            world.boot(id);
        }
    }
    world.run(SECOND);
    world.run_until("convergence", |world| world.is_converged(GROUP));
    world.check();
    assert_eq!(world.history.unanswered(), [], "every request is answered");
}
