//! The catalog's part in splitting partitions (R66).

mod state;

pub use self::state::{Reservation, SplitReason, SplitState, store_state};
