//! Virtual time: all hosts run in one thread, each in a tokio runtime of its own whose clock is
//! paused.
//!
//! The hosts take turns. Each runs until the next millisecond, and then waits for the others. So
//! they can share wakers and sockets, and a seed always gives the same order.

use std::hash::{DefaultHasher, Hasher as _};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use stator_machine::net::{SimulatedListener, SimulatedSocket};
use stator_machine::{Machine, MachineFuture, enter, simulated};
use stator_model::sync::Mutex;
use stator_sim::rng::Rng;
use tokio::runtime::{Builder, Runtime};
use tokio::time::{Instant, advance, sleep, sleep_until};

use crate::network::Network;

/// How long a host runs before the others do.
const TICK: Duration = Duration::from_millis(1);
const TICK_NS: u64 = 1_000_000;
/// The wall clock at the beginning.
const BEGIN_MS: u64 = 1_700_000_000_000;

/// The virtual clock, random numbers, trace and network that all simulated machines share.
pub(crate) struct World {
    now_ns: AtomicU64,
    /// How far the clocks of the host that runs are ahead of `now_ns`.
    host_ahead_ns: AtomicI64,
    rng: Mutex<Rng>,
    trace: Mutex<Trace>,
    pub(crate) network: Network,
}

/// A hash of all events of a run. Their text is kept only for the commands `trace` and `replay`.
#[derive(Default)]
struct Trace {
    hash: DefaultHasher,
    lines: Option<Vec<String>>,
    is_over: bool,
}

impl World {
    pub(crate) fn new(seed: u64, keeps_trace: bool) -> Arc<Self> {
        let trace = Trace { lines: keeps_trace.then(Vec::new), ..Trace::default() };
        Arc::new(Self {
            now_ns: AtomicU64::new(1_000_000_000),
            host_ahead_ns: AtomicI64::new(0),
            rng: Mutex::new(Rng::new(seed)),
            trace: Mutex::new(trace),
            network: Network::default(),
        })
    }

    /// The time at which the current tick began.
    pub(crate) fn now_ns(&self) -> u64 {
        self.now_ns.load(Relaxed)
    }

    /// The time of the network, also within a tick. It never stops or skips. 0 outside a host.
    pub(crate) fn network_ns(&self) -> u64 {
        let ahead_ns = self.host_ahead_ns.load(Relaxed);
        simulated().map_or(0, |machine| machine.monotonic_ns().saturating_add_signed(-ahead_ns))
    }

    /// Returns a random number below this limit.
    pub(crate) fn below(&self, limit: u64) -> u64 {
        self.rng.lock().below(limit)
    }

    /// Adds an event to the trace.
    pub(crate) fn note(&self, event: &str) {
        let now_us = self.now_ns() / 1000;
        let mut trace = self.trace.lock();
        if trace.is_over {
            return;
        }
        trace.hash.write_u64(now_us);
        trace.hash.write(event.as_bytes());
        if let Some(lines) = &mut trace.lines {
            lines.push(format!("{now_us} {event}"));
        }
    }

    /// Stops recording events. Call this before a [`tokio::sync::watch`] channel wakes several
    /// tasks, because it wakes them in a nondeterministic order.
    pub(crate) fn end_trace(&self) {
        self.trace.lock().is_over = true;
    }

    /// The hash of the trace, and its lines if they are kept.
    pub(crate) fn trace(&self) -> (u64, Vec<String>) {
        let mut trace = self.trace.lock();
        (trace.hash.finish(), trace.lines.take().unwrap_or_default())
    }

    /// Runs all hosts until the next tick. Paused hosts are left out.
    pub(crate) fn tick<'a>(&self, hosts: impl IntoIterator<Item = &'a mut Host>) {
        hosts.into_iter().for_each(Host::tick);
        self.now_ns.fetch_add(TICK_NS, Relaxed);
    }
}

/// A machine with one process.
pub(crate) struct Host {
    runtime: Runtime,
    machine: Arc<HostMachine>,
    is_paused: bool,
    are_clocks_stopped: bool,
    /// How many ticks the process has missed while it was paused.
    missed: u32,
    until: Instant,
}

struct HostMachine {
    number: u8,
    world: Arc<World>,
    rng: Mutex<Rng>,
    /// The host's start time on the world's clock and on its tokio clock, for converting between
    /// the two.
    begin: (u64, Instant),
    /// Whether the host is running its tick. At other times its tokio clock is unavailable, so the
    /// world's clock is used.
    is_running: AtomicBool,
    wall_offset_ms: AtomicI64,
    /// The time that all its clocks have skipped, less the time for which they were stopped.
    ahead_ns: AtomicI64,
}

impl Host {
    /// Starts `process` on a new host whose wall clock is off by `wall_offset_ms`.
    pub(crate) fn start(
        world: &Arc<World>,
        number: u8,
        wall_offset_ms: i64,
        process: impl Future<Output = ()> + Send + 'static,
    ) -> Self {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let runtime = runtime.expect("a runtime");
        let until = runtime.block_on(async { Instant::now() });
        let machine = Arc::new(HostMachine {
            number,
            world: world.clone(),
            rng: Mutex::new(world.rng.lock().fork()),
            begin: (world.now_ns(), until),
            is_running: AtomicBool::new(false),
            wall_offset_ms: AtomicI64::new(wall_offset_ms),
            ahead_ns: AtomicI64::new(0),
        });
        runtime.spawn(process);
        Self { runtime, machine, is_paused: false, are_clocks_stopped: false, missed: 0, until }
    }

    fn tick(&mut self) {
        if self.are_clocks_stopped {
            self.machine.ahead_ns.fetch_sub(TICK_NS as i64, Relaxed);
            return;
        }
        self.until += TICK;
        if self.is_paused {
            self.missed += 1;
            return;
        }
        let (missed, until) = (std::mem::take(&mut self.missed), self.until);
        self.machine.is_running.store(true, Relaxed);
        self.machine.publish_clocks();
        let entered = enter(self.machine.clone());
        self.runtime.block_on(async {
            if missed > 0 {
                // Jump over the pause, so that all timers that expired during it fire at once.
                advance(TICK * missed).await;
            }
            sleep_until(until).await;
        });
        drop(entered);
        self.machine.is_running.store(false, Relaxed);
    }

    /// Stops the process for a while, or lets it continue.
    pub(crate) fn pause(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
    }

    /// Stops the process together with its clocks, as in a paused virtual machine, or lets it
    /// continue. The clocks stay behind.
    pub(crate) fn pause_with_clocks(&mut self, is_paused: bool) {
        self.are_clocks_stopped = is_paused;
    }

    /// Moves all clocks ahead. The process sees a pause, which costs the simulation no ticks.
    pub(crate) fn skip_time(&mut self, time: Duration) {
        let ticks = u32::try_from(time.as_millis()).expect("a time of some days at most");
        self.until += TICK * ticks;
        self.missed += ticks;
        self.machine.ahead_ns.fetch_add(i64::from(ticks) * TICK_NS as i64, Relaxed);
    }

    /// Changes the wall clock.
    pub(crate) fn set_wall_offset_ms(&self, offset_ms: i64) {
        self.machine.wall_offset_ms.store(offset_ms, Relaxed);
    }

    /// Simulates a crash: closes the host's connections and drops all of its tasks.
    pub(crate) fn kill(self) {
        self.machine.world.network.close_all(self.machine.number);
        self.machine.publish_clocks();
        let _entered = enter(self.machine);
        drop(self.runtime);
    }
}

impl HostMachine {
    /// Lets the network convert this host's time. Call this before the host runs.
    fn publish_clocks(&self) {
        self.world.host_ahead_ns.store(self.ahead_ns.load(Relaxed), Relaxed);
    }
}

impl Machine for HostMachine {
    fn monotonic_ns(&self) -> u64 {
        if !self.is_running.load(Relaxed) {
            return self.world.now_ns().saturating_add_signed(self.ahead_ns.load(Relaxed));
        }
        let (begin_ns, begin) = self.begin;
        begin_ns + u64::try_from(begin.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    fn wall_ms(&self) -> u64 {
        let offset_ms = self.wall_offset_ms.load(Relaxed);
        (BEGIN_MS + self.monotonic_ns() / 1_000_000).saturating_add_signed(offset_ms)
    }

    fn random(&self) -> u64 {
        self.rng.lock().below(u64::MAX)
    }

    fn pause(&self) -> MachineFuture<()> {
        // Simulate the duration of work: usually 0 or 1 ms, and 20 ms once in 64 times.
        let ms = match self.random() % 64 {
            0 => 20,
            draw => draw % 2,
        };
        Box::pin(async move {
            if ms > 0 {
                sleep(Duration::from_millis(ms)).await;
            }
        })
    }

    fn connect(&self, address: String) -> MachineFuture<io::Result<Box<dyn SimulatedSocket>>> {
        Box::pin(Network::connect(self.world.clone(), self.number, address))
    }

    fn listen(&self, address: SocketAddr) -> io::Result<Box<dyn SimulatedListener>> {
        Network::listen(&self.world, address)
    }
}
