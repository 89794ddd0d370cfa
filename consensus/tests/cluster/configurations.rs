//! Configurations in the messages of peers (R26, R28). The simulator tests changes of members as a
//! whole.

use bytes::Bytes;
use raft::eraftpb::{Entry, Message, MessageType};
use stator_consensus::{Change, Configuration, NodeId};

use crate::helpers::GROUP;
use crate::hostile::{inject, message, settled, term, wrap};
use crate::world::{MS, SECOND, World};

/// A group whose replica on node 3 gets only the messages of the test. Returns its term and its
/// last index, too.
fn isolated_follower() -> (World, u64, u64) {
    let mut world = settled(1);
    world.isolate(3);
    // The toy state machine does not store configurations.
    world.node(3).applier_busy = true;
    let (term, last) = (term(&world), last_index(&world));
    (world, term, last)
}

fn last_index(world: &World) -> u64 {
    world.status(3, GROUP).expect("the replica exists").last_index
}

fn configuration(world: &World) -> Configuration {
    Configuration::clone(&world.nodes[&3].views[&GROUP].configuration().expect("it has started"))
}

fn with_voters(from: &Configuration, nodes: &[u64], index: u64) -> Configuration {
    let change = Change::SetVoters(nodes.iter().copied().map(NodeId).collect());
    from.changed(&change, index).expect("a possible change")
}

/// Sends node 3 entries after index `last`, of which the first `committed` are committed.
fn append(world: &mut World, (term, last): (u64, u64), data: &[Bytes], committed: u64) {
    let mut append = message(MessageType::MsgAppend, term);
    (append.index, append.log_term, append.commit) = (last, term, last + committed);
    for (index, data) in (last + 1..).zip(data.iter().cloned()) {
        append.entries.push(Entry { index, term, data, ..Entry::default() });
    }
    inject(world, 3, wrap(1, 3, &mut append));
}

#[test]
fn invalid_configuration_entries_are_refused() {
    let (mut world, term, last) = isolated_follower();
    let founding = configuration(&world);
    let valid = with_voters(&founding, &[3, 2, 1], last + 1);
    let mut twice = valid.clone();
    twice.members.push(valid.members[0]);
    let invalid = [
        valid.encode().slice(..20),
        Configuration { index: last + 2, ..valid.clone() }.encode(),
        Configuration { members: Vec::new(), ..valid }.encode(),
        twice.encode(),
    ];
    for (count, data) in (1..).zip(invalid) {
        append(&mut world, (term, last), &[data], 1);
        assert_eq!((world.counts.refused, last_index(&world)), (count, last));
    }
    append(&mut world, (term, last), &[valid.encode()], 0);
    assert_eq!(configuration(&world), founding, "the entry is not committed");
    append(&mut world, (term, last), &[valid.encode()], 1);
    assert_eq!(configuration(&world), valid);
    assert_eq!(world.faults, []);
}

#[test]
fn a_snapshot_needs_a_configuration_that_matches_it() {
    let (mut world, term, last) = isolated_follower();
    let (founding, index) = (configuration(&world), last + 10);
    let snapshot = |voters: &[u64], context: Bytes| {
        let mut snapshot = Message { context, ..message(MessageType::MsgSnapshot, term) };
        let metadata = snapshot.mut_snapshot().mut_metadata();
        (metadata.index, metadata.term) = (index, term);
        metadata.mut_conf_state().set_voters(voters.to_vec());
        wrap(1, 3, &mut snapshot)
    };
    let of = |ranks: &[usize], index| Configuration {
        index,
        members: ranks.iter().map(|rank| founding.members[*rank]).collect(),
    };
    let valid = of(&[0, 2], index);
    let invalid = [
        ("no configuration", snapshot(&[101, 103], Bytes::new())),
        ("a damaged one", snapshot(&[101, 103], valid.encode().slice(..20))),
        ("other voters", snapshot(&[101, 102, 103], valid.encode())),
        ("a later one", snapshot(&[101, 103], of(&[0, 2], index + 1).encode())),
        ("without the receiver", snapshot(&[101, 102], of(&[0, 1], index).encode())),
    ];
    for (count, (what, message)) in (1..).zip(invalid) {
        inject(&mut world, 3, message);
        assert_eq!((world.counts.refused, last_index(&world)), (count, last), "{what}");
    }
    inject(&mut world, 3, snapshot(&[101, 103], valid.encode()));
    assert_eq!((last_index(&world), configuration(&world)), (index, valid));
    assert_eq!(world.faults, []);
}

/// A leader without a vote could confirm its reads alone, if the group has one voter left.
#[test]
fn a_candidate_that_learns_of_its_retirement_is_not_elected() {
    for learns in [false, true] {
        let (mut world, term, last) = isolated_follower();
        world.has_forged_messages = true;
        let joint = with_voters(&configuration(&world), &[1, 2], last + 1);
        append(
            &mut world,
            (term, last),
            &[joint.encode(), joint.after_joint(last + 2).encode()],
            1,
        );
        world.run(2 * SECOND);
        let commit = if learns { last + 2 } else { last + 1 };
        for from in [1, 2] {
            let mut granted = message(MessageType::MsgRequestPreVoteResponse, term + 1);
            inject(&mut world, 3, wrap(from, 3, &mut granted));
        }
        world.run(50 * MS);
        let mut granted = message(MessageType::MsgRequestVoteResponse, term + 1);
        (granted.commit, granted.commit_term) = (commit, term);
        for from in [1, 2] {
            inject(&mut world, 3, wrap(from, 3, &mut granted));
        }
        let status = world.status(3, GROUP).expect("the replica exists");
        assert_eq!((status.term, status.leads), (term + 1, !learns));
    }
}

#[test]
fn a_restarted_replica_remembers_the_end_of_a_joint_configuration() {
    let (mut world, term, last) = isolated_follower();
    world.has_forged_messages = true;
    let joint = with_voters(&configuration(&world), &[2, 3], last + 1);
    let after = joint.after_joint(last + 2);
    append(&mut world, (term, last), &[joint.encode(), after.encode()], 1);
    // The commit of the second entry arrives without new entries.
    append(&mut world, (term, last + 2), &[], 0);
    world.run(50 * MS);
    world.crash(3);
    world.boot(3);
    world.node(3).applier_busy = true;
    world.run(MS);
    assert_eq!(configuration(&world), after);
}
