//! How far the directory of an older version has been raised to the floor.
//!
//! `DIR/upgrading` exists from just before `node.toml` keeps older programs out, until those of all
//! members do.
//!
//! `server/control/src/upgrade` lists all parts of an upgrade, and says where a new one belongs.

use super::rejoin::delete;
use super::{DataDir, DirError, FLOOR_FORMAT, read_small, sync_directory, write_whole};

const UPGRADING: &str = "upgrading";

/// The steps of the upgrade, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum UpgradeStep {
    /// Programs that lack the floor can open the directory.
    Old,
    /// They cannot, but they may open that of another member.
    Closed,
    /// The node may run.
    Done,
}

#[doc(hidden)]
impl DataDir {
    pub fn upgrade_step(&self) -> Result<UpgradeStep, DirError> {
        if self.identity().format < FLOOR_FORMAT {
            return Ok(UpgradeStep::Old);
        }
        let is_marked = read_small(&self.path.join(UPGRADING))?.is_some();
        Ok(if is_marked { UpgradeStep::Closed } else { UpgradeStep::Done })
    }

    pub fn close_to_older_programs(&self) -> Result<(), DirError> {
        write_whole(self.owned_path()?, UPGRADING, "")?;
        self.require_format(FLOOR_FORMAT)
    }

    /// Takes the last step. A node without other members needs no earlier one.
    pub fn finish_upgrade(&self) -> Result<(), DirError> {
        if self.upgrade_step()? == UpgradeStep::Done {
            return Ok(());
        }
        self.require_format(FLOOR_FORMAT)?;
        delete(&self.owned_path()?.join(UPGRADING))?;
        sync_directory(&self.path)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;
    use crate::config::EngineKind;
    use crate::dir::{Identity, Mode};

    fn open(path: &Path) -> DataDir {
        DataDir::open(path, EngineKind::Fjall, Mode::Cluster).expect("opened")
    }

    /// Creates a directory of an older format. Returns its identity before the upgrade.
    fn create_old(path: &Path) -> Identity {
        let dir = open(path);
        dir.remember(|identity| identity.format = FLOOR_FORMAT - 1).expect("stored");
        dir.identity()
    }

    /// What a kill can leave, in the order of the writes.
    struct Remains {
        /// Files that the upgrade has begun to write.
        empty_files: &'static [&'static str],
        has_floor: bool,
        step: UpgradeStep,
    }

    #[test]
    fn the_upgrade_continues_after_a_kill_at_each_write() {
        let remains = |empty_files: &'static [&'static str], has_floor, step| Remains {
            empty_files,
            has_floor,
            step,
        };
        for Remains { empty_files, has_floor, step } in [
            remains(&[], false, UpgradeStep::Old),
            remains(&["upgrading.new"], false, UpgradeStep::Old),
            remains(&[UPGRADING], false, UpgradeStep::Old),
            remains(&[UPGRADING, "node.toml.new"], false, UpgradeStep::Old),
            remains(&[UPGRADING], true, UpgradeStep::Closed),
            remains(&[], true, UpgradeStep::Done),
        ] {
            for is_alone in [false, true] {
                let parent = tempfile::tempdir().expect("a directory");
                let path = parent.path();
                let old = create_old(path);
                if has_floor {
                    open(path).require_format(FLOOR_FORMAT).expect("stored");
                }
                for name in empty_files {
                    fs::write(path.join(name), "").expect("written");
                }

                let dir = open(path);
                assert_eq!(dir.upgrade_step().expect("read"), step, "{empty_files:?}");
                if step == UpgradeStep::Old && !is_alone {
                    dir.close_to_older_programs().expect("closed");
                    assert_eq!(dir.upgrade_step().expect("read"), UpgradeStep::Closed);
                }
                dir.finish_upgrade().expect("finished");
                drop(dir);
                let dir = open(path);
                assert_eq!(dir.upgrade_step().expect("read"), UpgradeStep::Done, "{empty_files:?}");
                assert_eq!(dir.identity(), Identity { format: FLOOR_FORMAT, ..old });
            }
        }
    }
}
