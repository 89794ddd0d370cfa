//! Random runs with clients, crashes, broken connections, pauses, transfers and truncations. A seed
//! replays a run exactly.

use std::collections::BTreeMap;

use stator_consensus::{Config, Event, GroupId, Refusal};

use crate::history::{OpKind, OpResult};
use crate::node::Token;
use crate::toy::Request;
use crate::world::{Conditions, Counts, MS, Rng, SECOND, World};

const GROUPS: [GroupId; 2] = [GroupId(1), GroupId(2)];
const KEYS: [u8; 2] = [1, 2];

/// A client that writes one register, or reads it.
struct Client {
    group: GroupId,
    key: u8,
    writes: bool,
    target: u64,
    waits_for: Option<Token>,
    idle_until: u64,
    /// When the client stops waiting for the current request. This is after the request's deadline,
    /// so an abandoned write cannot be applied after the next one.
    gives_up_at: u64,
    value: u64,
}

impl Client {
    /// Handles the last answer, and sends the next request.
    fn step(&mut self, world: &mut World, rng: &mut Rng) {
        if let Some(token) = self.waits_for {
            match world.history.result(token) {
                None if world.now < self.gives_up_at => return,
                None => self.target = rng.range(1, 4),
                Some(OpResult::Refused(Refusal::NotLeader(Some(hint)))) => self.target = hint.0,
                Some(OpResult::Refused(_) | OpResult::Lost) => self.target = rng.range(1, 4),
                Some(OpResult::Done | OpResult::Value(_)) => {}
            }
            self.waits_for = None;
            self.idle_until = world.now + rng.range(0, 60 * MS);
        }
        if world.now < self.idle_until {
            return;
        }
        let timeout_ns = if rng.one_in(8) { rng.range(MS, 50 * MS) } else { 300 * MS };
        self.gives_up_at = world.now + timeout_ns + 100 * MS;
        let token = if self.writes {
            self.value += 1;
            let (key, value) = (self.key, self.value);
            let request = match rng.range(0, 8) {
                0 => Request::Big { key, value, len: rng.range(100, 3000) as usize },
                _ => Request::Put { key, value },
            };
            world.submit_until(self.target, self.group, request, timeout_ns)
        } else if rng.one_in(3) {
            let request = Request::PutIf { key: self.key, expected: u64::MAX, value: 0 };
            world.submit_until(self.target, self.group, request, timeout_ns)
        } else {
            world.read(self.target, self.group, self.key)
        };
        self.waits_for = Some(token);
    }
}

fn clients() -> Vec<Client> {
    let mut clients = Vec::new();
    for group in GROUPS {
        for key in KEYS {
            for writes in [true, false, false] {
                clients.push(Client {
                    group,
                    key,
                    writes,
                    target: 1,
                    waits_for: None,
                    idle_until: 0,
                    gives_up_at: 0,
                    value: 0,
                });
            }
        }
    }
    clients
}

/// Causes a random fault.
fn inject_fault(world: &mut World, rng: &mut Rng, down: &mut BTreeMap<u64, u64>) {
    let id = rng.range(1, 4);
    match rng.range(0, 12) {
        0 | 1 if world.nodes[&id].is_up() => {
            world.crash(id);
            down.insert(id, world.now + rng.range(0, 1500 * MS));
        }
        2 if down.is_empty() => {
            for id in world.ids() {
                world.crash(id);
                down.insert(id, world.now + rng.range(0, 100 * MS));
            }
        }
        3 | 4 => world.isolate(id),
        5 => {
            let other = 1 + id % 3;
            world.cut.insert((id, other));
        }
        6 | 7 => world.pause(id, rng.range(100 * MS, 2 * SECOND)),
        8 => {
            let group = rng.pick(&GROUPS);
            if let Some(leader) = world.leader(group) {
                world.send_event(leader, Event::HandOver { group, to: None });
            }
        }
        9 => {
            for (id, group) in
                world.ids().into_iter().flat_map(|id| GROUPS.map(|group| (id, group)))
            {
                let index = world.status(id, group).map_or(0, |status| status.last_index);
                world.send_event(id, Event::Pressure { group, index });
            }
        }
        10 => {
            world.conditions.lost = rng.pick(&[0, 5, 20]);
            world.conditions.stall = rng.pick(&[0, 20]);
        }
        _ => world.heal(),
    }
}

fn random_conditions(rng: &mut Rng) -> Conditions {
    let slowest = |rng: &mut Rng| rng.pick(&[MS, 5 * MS, 40 * MS]);
    Conditions {
        delay: (MS / 10, slowest(rng)),
        sync: (MS / 10, slowest(rng)),
        apply: (MS / 50, slowest(rng)),
        lost: rng.pick(&[0, 0, 10, 50]),
        duplicated: rng.pick(&[0, 3, 10]),
        stall: 0,
    }
}

fn run(seed: u64) -> World {
    let mut rng = Rng::new(seed);
    let config = Config {
        entry_bytes_max: 2 << 10,
        in_flight_bytes_max: 5 << 10,
        message_bytes_max: 4 << 10,
        cache_bytes_max: 512,
        truncate_entries: 16,
        apply_backlog_bytes_max: 4 << 10,
        apply_bytes_max: 1 << 10,
        sleep_ticks: 10,
        snapshot_ticks: 40,
        busy_entries: if seed.is_multiple_of(3) { 1 } else { u64::MAX },
        ..Config::default()
    };
    let mut world = World::new(3, seed, config);
    world.conditions = random_conditions(&mut rng);
    world.create(GROUPS[0], &[1, 2, 3]);
    world.create(GROUPS[1], &[2, 3, 1]);
    let mut clients = clients();
    let mut down = BTreeMap::new();
    let mut next_fault = rng.range(100 * MS, SECOND);
    while world.now < 8 * SECOND {
        world.run(rng.range(MS, 10 * MS));
        clients.iter_mut().for_each(|client| client.step(&mut world, &mut rng));
        if world.now > next_fault {
            inject_fault(&mut world, &mut rng, &mut down);
            next_fault = world.now + rng.range(50 * MS, 800 * MS);
        }
        let up: Vec<u64> =
            down.iter().filter(|(_, until)| **until <= world.now).map(|(id, _)| *id).collect();
        for id in up {
            down.remove(&id);
            world.boot(id);
        }
    }
    recover_and_check(&mut world);
    world
}

/// Ends all faults, and checks that everything recovers.
fn recover_and_check(world: &mut World) {
    world.heal();
    world.conditions = Conditions::default();
    for id in world.ids() {
        world.pause(id, 0);
        if !world.nodes[&id].is_up() {
            world.boot(id);
        }
    }
    world.run(5 * SECOND);
    for (key, group) in (10..).zip(GROUPS) {
        world.run_until("a write after the faults", |world| {
            let Some(leader) = world.leader(group) else { return false };
            let token = world.submit(leader, group, Request::Put { key, value: world.now });
            world.run(200 * MS);
            world.history.result(token) == Some(&OpResult::Done)
        });
        world.run_until("convergence", |world| world.is_converged(group));
    }
    world.check();
    assert_eq!(world.history.unanswered(), [], "every request is answered");
    assert_eq!(world.counts.refused, 0, "no correct replica's message is refused");
}

fn run_many(seeds: std::ops::Range<u64>) {
    let mut total = Counts::default();
    let (mut done, mut seen) = (0, 0);
    for seed in seeds {
        let world = std::panic::catch_unwind(|| run(seed));
        let world = world.unwrap_or_else(|panic| {
            let text = panic.downcast_ref::<String>().cloned();
            panic!("seed {seed}: {}", text.unwrap_or_default());
        });
        done += world.history.count(|operation| {
            matches!(
                (&operation.kind, &operation.end),
                (OpKind::Write(_), Some((_, OpResult::Done)))
            )
        });
        seen +=
            world.history.count(|operation| matches!(operation.end, Some((_, OpResult::Value(_)))));
        total.add(&world.counts);
    }
    // Check that the runs did enough reads and writes, and that every counted event occurred.
    assert!(done > 1000 && seen > 1000, "{done} writes done, {seen} values seen");
    for (what, count) in total.all() {
        assert!(count > 0, "{what} never happened");
    }
}

#[test]
fn random_runs_are_linearizable() {
    // `STATOR_SEEDS=1000..3000` runs other seeds.
    let seeds = std::env::var("STATOR_SEEDS").ok();
    let bounds = seeds.as_deref().map(|it| it.split_once("..").expect("STATOR_SEEDS is FROM..TO"));
    let number = |text: &str| text.parse::<u64>().expect("STATOR_SEEDS is two numbers");
    let (from, to) = bounds.map_or((0, 500), |(from, to)| (number(from), number(to)));
    assert!(from < to, "STATOR_SEEDS selects no seed");
    let middle = u64::midpoint(from, to);
    std::thread::scope(|scope| {
        scope.spawn(|| run_many(from..middle));
        run_many(middle..to);
    });
}

#[test]
fn a_seed_replays_exactly() {
    let (one, other) = (run(7), run(7));
    assert_eq!(one.trace(), other.trace());
    assert_ne!(one.trace(), run(8).trace());
}
