//! Sends the log lines of raft-rs from `slog` to `tracing`, with the group and the replica.

use std::fmt::Write as _;

use slog::{Drain, KV, Level, Logger, Never, OwnedKVList, Record};

use crate::types::{GroupId, ReplicaId};

struct ToTracing {
    group: GroupId,
    replica: ReplicaId,
}

/// A logger for one replica.
pub(crate) fn logger(group: GroupId, replica: ReplicaId) -> Logger {
    Logger::root(ToTracing { group, replica }, slog::o!())
}

impl Drain for ToTracing {
    type Ok = ();
    type Err = Never;

    fn log(&self, record: &Record<'_>, values: &OwnedKVList) -> Result<(), Never> {
        if !self.is_enabled(record.level()) {
            return Ok(());
        }
        let mut line = Line(record.msg().to_string());
        let _ = record.kv().serialize(record, &mut line);
        let _ = values.serialize(record, &mut line);
        let (group, replica) = (self.group.0, self.replica.0);
        match record.level() {
            Level::Critical | Level::Error => {
                tracing::error!(target: "stator::raft", group, replica, "{}", line.0);
            }
            Level::Warning => tracing::warn!(target: "stator::raft", group, replica, "{}", line.0),
            _ => tracing::debug!(target: "stator::raft", group, replica, "{}", line.0),
        }
        Ok(())
    }

    fn is_enabled(&self, level: Level) -> bool {
        match level {
            Level::Critical | Level::Error => {
                tracing::enabled!(target: "stator::raft", tracing::Level::ERROR)
            }
            Level::Warning => tracing::enabled!(target: "stator::raft", tracing::Level::WARN),
            // Map "info" and below to debug: raft-rs logs each vote and many messages as "info",
            // which is noise for operators.
            _ => tracing::enabled!(target: "stator::raft", tracing::Level::DEBUG),
        }
    }
}

struct Line(String);

impl slog::Serializer for Line {
    fn emit_arguments(&mut self, key: slog::Key, value: &std::fmt::Arguments<'_>) -> slog::Result {
        write!(self.0, ", {key}: {value}").map_err(|_| slog::Error::Other)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use stator_model::sync::Mutex;
    use tracing::span::{Attributes, Id};
    use tracing::{Event, Metadata, Subscriber};

    use super::*;

    /// Subscribes to the log lines of Raft, down to a level.
    struct Listener {
        down_to: tracing::Level,
        levels: Arc<Mutex<Vec<tracing::Level>>>,
    }

    impl Subscriber for Listener {
        fn enabled(&self, of: &Metadata<'_>) -> bool {
            of.target() == "stator::raft" && *of.level() <= self.down_to
        }

        fn event(&self, event: &Event<'_>) {
            self.levels.lock().push(*event.metadata().level());
        }

        fn new_span(&self, _: &Attributes<'_>) -> Id {
            Id::from_u64(1)
        }

        fn record(&self, _: &Id, _: &tracing::span::Record<'_>) {}
        fn record_follows_from(&self, _: &Id, _: &Id) {}
        fn enter(&self, _: &Id) {}
        fn exit(&self, _: &Id) {}
    }

    #[test]
    fn raft_lines_are_logged_down_to_the_subscribers_level() {
        use tracing::Level;

        // Register a second subscriber. With only one, `tracing` may disable a log line because
        // another test's thread, which has no subscriber, reached it first.
        let levels = Arc::default();
        let _second = tracing::Dispatch::new(Listener { down_to: Level::ERROR, levels });
        let logged_down_to = |down_to| {
            let levels = Arc::<Mutex<Vec<_>>>::default();
            let listener = Listener { down_to, levels: levels.clone() };
            tracing::subscriber::with_default(listener, || {
                let logger = logger(GroupId(7), ReplicaId(1));
                slog::error!(logger, "an error");
                slog::warn!(logger, "a warning"; "term" => 3);
                slog::info!(logger, "a vote");
            });
            levels.lock().clone()
        };
        assert_eq!(logged_down_to(Level::DEBUG), [Level::ERROR, Level::WARN, Level::DEBUG]);
        assert_eq!(logged_down_to(Level::WARN), [Level::ERROR, Level::WARN]);
    }
}
