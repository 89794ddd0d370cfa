//! Error codes, which let programs identify the cause of an error without parsing its message.

use std::fmt;

macro_rules! codes {
    ($($(#[doc = $doc:literal])* $code:ident,)*) => {
        /// The specific cause of an error. It distinguishes errors that have the same
        /// [`ErrorKind`](super::ErrorKind).
        ///
        /// ```
        /// use stator_model::error::{Error, ErrorCode};
        ///
        /// let error = Error::validation("TimeToLive is already enabled");
        /// let error = error.with_code(ErrorCode::TimeToLiveAlreadyEnabled);
        /// assert_eq!(error.code(), Some(ErrorCode::TimeToLiveAlreadyEnabled));
        /// assert_eq!(ErrorCode::from_name("TimeToLiveAlreadyEnabled"), error.code());
        /// ```
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum ErrorCode {
            $($(#[doc = $doc])* $code,)*
        }

        impl ErrorCode {
            /// All codes.
            pub const ALL: &'static [Self] = &[$(Self::$code,)*];

            /// The code's name, as gRPC's `ErrorDetail.code` has it.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$code => stringify!($code),)*
                }
            }
        }
    };
}

codes! {
    /// The table does not exist, or does not accept requests yet.
    TableNotFound,
    /// A table with this name exists.
    TableAlreadyExists,
    /// The table is being created, updated or deleted: try again later.
    TableInUse,
    /// The table is protected against deletion.
    TableProtected,
    /// The cluster has as many tables as it can have.
    TooManyTables,
    /// Fewer nodes have joined the cluster than a new table needs: try again later.
    TooFewNodes,
    /// The table has no index with this name.
    IndexNotFound,
    /// The table has an index with this name.
    IndexAlreadyExists,
    /// The index is being filled and cannot be read yet: try again later.
    IndexNotReady,
    /// Another index of the table is being created or deleted: try again later.
    IndexChangeInProgress,
    /// Items of the table already expire by this attribute.
    TimeToLiveAlreadyEnabled,
    /// Items of the table do not expire.
    TimeToLiveAlreadyDisabled,
    /// Expiry is already enabled with a different attribute. Disable expiry first.
    TimeToLiveAttributeDiffers,
    /// The table already has an enabled stream.
    StreamAlreadyEnabled,
    /// The table has no enabled stream.
    StreamNotEnabled,
    /// The stream does not exist, or its records have expired.
    StreamNotFound,
    /// The stream has no such shard.
    ShardNotFound,
    /// The target region already has a replica of the table, or another table with the same name.
    ReplicaAlreadyExists,
    /// The table is not in the region.
    ReplicaNotFound,
    /// The item is larger than an item can be.
    ItemTooLarge,
    /// The key does not fit the table's key schema.
    KeyMismatch,
    /// An index key has the wrong type or is empty, or an attribute does not fit a vector index.
    IndexKeyMismatch,
    /// An expression uses a reserved word as the name of an attribute. The message ends with the
    /// word.
    ReservedWord,
    /// An expression uses a `#name` that the request does not define. The message ends with it.
    NameNotDefined,
    /// An expression uses a `:value` that the request does not define. The message ends with it.
    ValueNotDefined,
    /// A key condition lacks a key attribute. The message ends with its name.
    KeyConditionIncomplete,
    /// No node of the other region can be reached.
    RegionUnreachable,
    /// Disks or logs of the partition's nodes are nearly full: writes are refused until space is
    /// free, reads continue.
    StorageFull,
    /// A global index has to catch up before the table takes more writes: try again later.
    IndexBehind,
    /// The node has too much to do: try again later.
    Overloaded,
    /// An update expression uses an attribute that has another type than its operation needs.
    OperandTypeMismatch,
    /// The node has no backup store, or cannot use it.
    BackupStoreUnavailable,
    /// The backup does not exist.
    BackupNotFound,
    /// The backup is being created or restored: try again later.
    BackupInUse,
    /// An object of the backup is missing or damaged. The message names it.
    BackupDamaged,
    /// The table has no point-in-time recovery.
    RecoveryNotEnabled,
    /// The moment is outside the period of recovery, or inside a gap.
    InvalidRestoreTime,
    /// The caller has sent more requests per second than it may: try again later.
    RateExceeded,
    /// An earlier attempt of the call was applied, and this one has changed nothing.
    AlreadyApplied,
}

impl ErrorCode {
    /// The code with this name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|code| code.name() == name)
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
