//! The reasons of the conditions `Ready`, `Available`, `Progressing` and `Degraded`.
//!
//! Alerts and scripts match on their names, so a name never changes. `docs/reference/kubernetes-reasons.md` explains those that need it.

use std::fmt;

/// What a reason says about the future of its object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Meaning {
    /// The object is in the state that the user has asked for.
    Done,
    /// The operator or the database is working on it.
    InProgress,
    /// Something outside the object must change first: another object, a machine or the database.
    Waiting,
    /// Nothing happens until this object's manifest changes, or the object is replaced. Only such an object is `Stalled`.
    Refused,
}

macro_rules! reasons {
    (@name $name:ident) => { stringify!($name) };
    (@name $name:ident $released:literal) => { $released };
    ($($meaning:ident { $($name:ident $(= $released:literal)?,)* })*) => {
        /// Why an object is in its state. Where a released name has two meanings, two reasons share it.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Reason {
            $($($name,)*)*
        }

        impl Reason {
            /// Returns the name that a condition has for it.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $($(Self::$name => reasons!(@name $name $($released)?),)*)*
                }
            }

            /// Returns what it says about the future of its object.
            pub const fn meaning(self) -> Meaning {
                match self {
                    $($(Self::$name)|* => Meaning::$meaning,)*
                }
            }

            /// Returns the reason whose own name this is. `None` for one that only another release knows.
            pub fn parse(name: &str) -> Option<Self> {
                match name {
                    $($(stringify!($name) => Some(Self::$name),)*)*
                    _ => None,
                }
            }
        }
    };
}

reasons! {
    Done {
        Hibernated,
        Paused,
        ReadyToSwitch,
        Synced,
    }
    InProgress {
        AddingNodes,
        ChangingTls,
        Comparing,
        Copying,
        Creating,
        Deleting,
        GrowingVolumes,
        Hibernating,
        Leaving,
        MakingCopies,
        Pausing,
        Preparing,
        Recovering,
        Rejoining,
        RemovingNode,
        ReplacingNode,
        Replaying,
        Restoring,
        Resuming,
        RollingUpdate,
        Rotating,
        Starting,
        Synchronizing,
        TableNotActive,
        Updating,
        UpdatingReplicas,
        Waking,
    }
    Waiting {
        ApplyFailed,
        BackupFilesMissing,
        BackupStoreNotUsable,
        ClusterIdentityChanged,
        DataDamaged,
        DeletionProtected,
        Detached,
        DisksFilling,
        FenceRefused,
        GuestRefused,
        InvalidRoute,
        IssuerNotUsable,
        KeyInaccessible,
        KubeNodeLost,
        ManifestsDiffer,
        MasterKeyNotUsable,
        NameTaken,
        NoBackupStore,
        NoLeader,
        NoLocalReplica,
        NoTables,
        NodeFenced,
        NodeNotReady,
        NotCopied,
        NotFinished,
        PeerUnreachable,
        PolicyNotFound,
        PredecessorNotRestored,
        ProgressDeadlineExceeded,
        QuotaExceeded,
        ReadOnly,
        RecordBlocked,
        RecordsDiscarded,
        RecordsExpired,
        Refused,
        RegionRemoved,
        ReplicationStopped,
        ResizeWaits = "ResizeRefused",
        RestoreFailed,
        RunFailed = "BackupFailed",
        ScalingConflict,
        SecretNotAllowed,
        SecretNotUsable,
        StatusUnknown,
        StorageClusterNotFound,
        StorageUnreachable,
        StreamGap,
        StreamNotEnabled,
        TableDegraded,
        TableLost,
        TableNameConflict,
        TableNotFound,
        TlsSecretNotUsable,
        TooManyGrants,
        Unavailable,
        UnderReplicated,
        Unreachable,
        VolumeLost,
        VolumeRolledBack,
        VolumesCannotGrow,
        WaitingForBackup,
        WaitingForCache,
        WaitingForPeer,
        WaitingForRole,
        WaitingForStorageCluster,
        WaitingForTable,
        WaitingForUpgrade,
        WorkerNotReady,
        WorkerOutage,
        WritesNotReplicated,
    }
    Refused {
        BackupDeleted,
        BackupFailed,
        Failed,
        InvalidSpec,
        NotAllowed,
        ResizeRefused,
        RestoreRefused,
        SameRegion,
        TableDiffers,
        TableExists,
        TableRefused = "TableDegraded",
        UnsupportedField,
        ValueRefused = "Refused",
        VerificationFailed,
        VolumesDiffer,
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.as_str())
    }
}
