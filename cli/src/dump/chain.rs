//! Decides whether exports to S3 continue each other, and the exports that a table already has.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use stator_files::export::Summary;

/// An export whose summary has its times.
#[derive(Clone, Debug)]
pub(super) struct Export {
    pub(super) folder: String,
    table: ExportedTable,
    /// The start of an incremental export.
    pub(super) from_ms: Option<i64>,
    to_ms: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct ExportedTable {
    id: Option<String>,
    name: Option<String>,
}

/// The exports that a table has. The cluster stores this as JSON, so its fields are a released
/// format.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Position {
    table: ExportedTable,
    /// The moment of the full export, if the chain began with one.
    full_ms: Option<i64>,
    /// The table has all changes up to this time. `None` until the full export is loaded.
    reached_ms: Option<i64>,
    /// The table has no changes after this time. It is later than `reached_ms` during a load.
    newest_ms: i64,
}

/// The effect of a load on a table's position.
#[derive(Debug)]
pub(super) struct Chain {
    pub(super) during: Position,
    pub(super) after: Position,
}

impl Export {
    /// Returns `None` if the summary has no times.
    pub(super) fn of(folder: &str, summary: &Summary) -> Result<Option<Self>, String> {
        let parse = |text: &String| match text.parse::<Timestamp>() {
            Ok(time) => Ok(time.as_millisecond()),
            Err(_) => Err(format!("{folder}: manifest-summary.json has the invalid time {text:?}")),
        };
        let times = (&summary.export_from_time, &summary.export_to_time, &summary.export_time);
        let (from_ms, to_ms) = match times {
            (None, None, None) => return Ok(None),
            (None, None, Some(time)) => (None, parse(time)?),
            (Some(from), Some(to), _) if parse(from)? <= parse(to)? => {
                (Some(parse(from)?), parse(to)?)
            }
            _ => return Err(format!("{folder}: manifest-summary.json has an invalid period")),
        };
        // The region in an ARN from Stator is that of the request, so only the name counts.
        let name = summary.table_arn.as_ref().and_then(|arn| arn.rsplit('/').next());
        let table = ExportedTable { id: summary.table_id.clone(), name: name.map(str::to_owned) };
        Ok(Some(Self { folder: folder.to_owned(), table, from_ms, to_ms }))
    }

    /// Sorts a full export first, and the others by their end.
    pub(super) fn order(&self) -> (bool, i64, Option<i64>) {
        (self.from_ms.is_some(), self.to_ms, self.from_ms)
    }
}

impl ExportedTable {
    /// Adds what an export says about its table, unless that is another one.
    fn merge(&mut self, Export { folder, table, .. }: &Export) -> Result<(), String> {
        for (own, other) in [(&mut self.name, &table.name), (&mut self.id, &table.id)] {
            let Some(other) = other else { continue };
            let own = own.get_or_insert_with(|| other.clone());
            if own != other {
                return Err(format!(
                    "{folder} is an export of another table: {other:?}, not {own:?}"
                ));
            }
        }
        Ok(())
    }
}

impl Position {
    /// Describes the table after a load.
    pub(super) fn describe(&self, table: &str) -> String {
        let time = show(self.newest_ms);
        match self.full_ms {
            Some(_) => format!("{table} has reached {time}"),
            None => format!(
                "{table} has the changes up to {time}. No full export was recorded for it, so earlier items may be missing"
            ),
        }
    }

    /// Checks that an export can follow.
    fn check(&self, export: &Export) -> Result<(), String> {
        let (folder, to) = (&export.folder, show(export.to_ms));
        let Some(from_ms) = export.from_ms else {
            return match export.to_ms <= self.reached_ms.or(self.full_ms).unwrap_or(i64::MIN) {
                true => Ok(()),
                false => Err(format!(
                    "{folder} is a full export of {to}, and follows an older export. Items that were deleted between them would stay: load it into an empty table"
                )),
            };
        };
        let Some(reached_ms) = self.reached_ms else {
            return Err("the load of the full export has not completed. Load it again".to_owned());
        };
        let (from, reached) = (show(from_ms), show(reached_ms));
        // A full export includes the changes of its own millisecond.
        if from_ms > reached_ms.saturating_add((self.full_ms == self.reached_ms).into()) {
            return Err(format!(
                "there is a gap before {folder}: the changes from {reached} to {from} are missing. Load their export first"
            ));
        }
        let is_inside = |ms: &i64| from_ms < *ms && *ms < export.to_ms;
        // An export omits the items that were created and deleted within its period.
        match [reached_ms, self.newest_ms].into_iter().find(is_inside).map(show) {
            None => Ok(()),
            Some(end) => Err(format!(
                "{folder} begins at {from}, and overlaps an export that ends at {end}. An item that was created between these times and deleted before {to} would stay: use an export that begins at {end}"
            )),
        }
    }
}

impl Chain {
    /// Follows sorted exports from a table's position. Returns `None` if `exports` is empty.
    pub(super) fn of(before: Option<Position>, exports: &[Export]) -> Result<Option<Self>, String> {
        let (Some(first), Some(last)) = (exports.first(), exports.last()) else { return Ok(None) };
        let full_ms = first.from_ms.is_none().then_some(first.to_ms);
        let mut position = before.unwrap_or_else(|| Position {
            table: ExportedTable::default(),
            full_ms,
            reached_ms: first.from_ms,
            newest_ms: first.to_ms,
        });
        // A load that repeats older exports sets the table back until it is complete.
        let reached_ms = position.reached_ms.min(first.from_ms.map(|_| first.to_ms));
        exports.iter().try_for_each(|export| position.table.merge(export))?;
        for export in exports {
            position.check(export)?;
            position.full_ms = full_ms.or(position.full_ms);
            position.reached_ms = Some(export.to_ms);
            position.newest_ms = position.newest_ms.max(export.to_ms);
        }
        if last.to_ms < position.newest_ms {
            return Err(format!(
                "{} ends at {}, and would overwrite newer items, of {}. Leave it out, or give the later exports, too",
                last.folder,
                show(last.to_ms),
                show(position.newest_ms)
            ));
        }
        let during = Position { reached_ms, ..position.clone() };
        Ok(Some(Self { during, after: position }))
    }
}

fn show(ms: i64) -> Timestamp {
    Timestamp::from_millisecond(ms).unwrap_or(Timestamp::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs loads such as `10 10-20; 20-30`. One that ends with `!` is interrupted.
    fn run(loads: &str) -> Result<(), String> {
        let export = |text: &str| {
            let mut times = text.rsplit('-').map(|it| it.parse().unwrap());
            let (to_ms, from_ms) = (times.next().unwrap(), times.next());
            Export { folder: text.to_owned(), table: ExportedTable::default(), from_ms, to_ms }
        };
        let mut position = None;
        for load in loads.split("; ") {
            let mut exports: Vec<_> = load.trim_end_matches('!').split(' ').map(export).collect();
            exports.sort_by_key(Export::order);
            let chain = Chain::of(position, &exports)?.unwrap();
            position = Some(if load.ends_with('!') { chain.during } else { chain.after });
        }
        Ok(())
    }

    #[test]
    fn only_a_complete_chain_is_accepted() {
        for loads in [
            "20-30 10 10-20",
            "10; 10; 11-20; 11-20; 20-30",
            "10!; 10; 10-20 20-30!; 10-20 20-30",
            "10 10-20; 10 10-20 20-30",
            "20-30; 10 10-20 20-30",
        ] {
            assert_eq!(run(loads), Ok(()), "{loads}");
        }
        for (loads, why) in [
            ("10 20-30", "gap"),
            ("10; 10-20; 21-30", "gap"),
            ("10; 10-20!; 20-30", "gap"),
            ("10 10-20 20-30; 10-20 20-30!; 30-40", "gap"),
            ("10!; 10-20", "has not completed"),
            ("10 5-20", "overlaps"),
            ("10 1-5 5-20", "overlaps"),
            ("10; 1-5 5-20", "overlaps"),
            ("10; 10-20!; 10-30", "overlaps"),
            ("10 20", "empty table"),
            ("10!; 20", "empty table"),
            ("30 10-20", "newer items"),
            ("10 10-20; 10", "newer items"),
            ("20-30; 10-20", "newer items"),
            ("10; 10-20 20-30!; 10-20", "newer items"),
        ] {
            assert!(run(loads).expect_err(loads).contains(why), "{loads}");
        }
    }
}
