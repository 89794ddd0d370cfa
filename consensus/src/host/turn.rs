//! The state of one turn, and how a group's part of it runs.

use std::panic::{AssertUnwindSafe, catch_unwind};

use stator_storage::machine::Evaluator;

use super::{Effects, Host};
use crate::config::Config;
use crate::group::{Context, Fault, Footprint, Group};
use crate::types::GroupId;

/// The state of a turn, with the groups that have events in it.
pub(super) struct Turn {
    pub(super) number: u64,
    pub(super) now_ns: u64,
    pub(super) wall_ms: u64,
    pub(super) tick: u64,
    pub(super) commit_broadcasts_left: u64,
    pub(super) defers_applying: bool,
    pub(super) is_crowded: bool,
    pub(super) log_full_since: Option<u64>,
    pub(super) retiring: bool,
    /// Bytes of the messages processed so far.
    pub(super) message_bytes: usize,
    /// The groups that `finish` must visit. A group may be listed several times.
    pub(super) dirty: Vec<GroupId>,
}

impl Turn {
    pub(super) fn context<'a, E: Evaluator, T>(
        &self,
        config: &'a Config,
        claim: fn(&T) -> bool,
        others: Footprint,
        effects: &'a mut Effects<E, T>,
    ) -> Context<'a, E, T> {
        Context {
            config,
            claim,
            now_ns: self.now_ns,
            wall_ms: self.wall_ms,
            tick: self.tick,
            turn: self.number,
            commit_broadcasts_left: self.commit_broadcasts_left,
            defers_applying: self.defers_applying,
            is_crowded: self.is_crowded,
            log_full_since: self.log_full_since,
            retiring: self.retiring,
            others,
            effects,
        }
    }
}

impl<E: Evaluator, T> Host<E, T> {
    pub(super) fn update_group(
        &mut self,
        turn: &mut Turn,
        effects: &mut Effects<E, T>,
        id: GroupId,
        act: impl FnOnce(&mut Group<E, T>, &mut Context<'_, E, T>),
    ) {
        self.with_group(turn, effects, id, |group, cx| {
            act(group, cx);
            Ok(())
        });
        turn.dirty.push(id);
    }

    /// Runs a group's part of a turn. A fault or a panic is logged and stops that replica only.
    pub(super) fn with_group(
        &mut self,
        turn: &Turn,
        effects: &mut Effects<E, T>,
        id: GroupId,
        act: impl FnOnce(&mut Group<E, T>, &mut Context<'_, E, T>) -> Result<(), Fault>,
    ) {
        let Some(group) = self.groups.get_mut(&id) else { return };
        let was_asleep = group.is_asleep();
        let others = self.footprint.without(group.footprint());
        let mut cx = turn.context(&self.config, self.claim, others, effects);
        let result = catch_unwind(AssertUnwindSafe(|| act(group, &mut cx)))
            .unwrap_or_else(|panic| Err(panic_text(&*panic)));
        self.footprint = others.with(group.footprint());
        if let Err(reason) = result {
            tracing::error!(group = id.0, reason, "a replica stopped");
            self.stop(effects, id, &reason);
            effects.faults.push((id, reason));
        } else if group.is_asleep() && !was_asleep {
            self.awake.remove(&id);
        } else if was_asleep && !group.is_asleep() {
            self.awake.insert(id);
        }
    }
}

impl Footprint {
    fn with(self, other: Self) -> Self {
        Self {
            in_flight: self.in_flight + other.in_flight,
            cache: self.cache + other.cache,
            backlog: self.backlog + other.backlog,
        }
    }

    pub(super) fn without(self, other: Self) -> Self {
        Self {
            in_flight: self.in_flight - other.in_flight,
            cache: self.cache - other.cache,
            backlog: self.backlog - other.backlog,
        }
    }
}

pub(super) fn panic_text(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().copied();
    let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    format!("the replica panicked: {}", text.unwrap_or("without a message"))
}
