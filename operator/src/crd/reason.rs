//! The reasons of the conditions `Ready`, `Available`, `Progressing` and `Degraded`.
//!
//! Alerts and scripts match on their names, so a name never changes. `docs/reference/kubernetes-reasons.md` explains those that need it.

use std::fmt;

macro_rules! reasons {
    ($($name:ident,)*) => {
        /// Why an object is in its state.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Reason {
            $($name,)*
        }

        impl Reason {
            /// Returns the name that a condition has for it.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)*
                }
            }

            /// Returns the reason with this name. `None` for one that only another release knows.
            pub fn parse(name: &str) -> Option<Self> {
                [$(Self::$name,)*].into_iter().find(|reason| reason.as_str() == name)
            }
        }
    };
}

reasons! {
    AddingNodes,
    ApplyFailed,
    BackupDeleted,
    BackupFailed,
    BackupFilesMissing,
    BackupStoreNotUsable,
    ChangingTls,
    ClusterIdentityChanged,
    Comparing,
    Copying,
    Creating,
    DataDamaged,
    Deleting,
    DeletionProtected,
    Detached,
    DisksFilling,
    Failed,
    FenceRefused,
    GrowingVolumes,
    GuestRefused,
    Hibernated,
    Hibernating,
    InvalidRoute,
    InvalidSpec,
    IssuerNotUsable,
    KeyInaccessible,
    KubeNodeLost,
    Leaving,
    MakingCopies,
    ManifestsDiffer,
    MasterKeyNotUsable,
    NameTaken,
    NoBackupStore,
    NoLeader,
    NoLocalReplica,
    NoTables,
    NodeFenced,
    NodeNotReady,
    NotAllowed,
    NotCopied,
    NotFinished,
    Paused,
    Pausing,
    PeerUnreachable,
    PolicyNotFound,
    PredecessorNotRestored,
    Preparing,
    ProgressDeadlineExceeded,
    QuotaExceeded,
    ReadOnly,
    ReadyToSwitch,
    RecordBlocked,
    RecordsDiscarded,
    RecordsExpired,
    Recovering,
    Refused,
    RegionRemoved,
    Rejoining,
    RemovingNode,
    ReplacingNode,
    Replaying,
    ReplicationStopped,
    ResizeRefused,
    RestoreFailed,
    RestoreRefused,
    Restoring,
    Resuming,
    RollingUpdate,
    Rotating,
    SameRegion,
    ScalingConflict,
    SecretNotAllowed,
    SecretNotUsable,
    Starting,
    StatusUnknown,
    StorageClusterNotFound,
    StorageUnreachable,
    StreamGap,
    StreamNotEnabled,
    Synced,
    Synchronizing,
    TableDegraded,
    TableDiffers,
    TableExists,
    TableLost,
    TableNameConflict,
    TableNotActive,
    TableNotFound,
    TlsSecretNotUsable,
    TooManyGrants,
    Unavailable,
    UnderReplicated,
    Unreachable,
    UnsupportedField,
    Updating,
    UpdatingReplicas,
    VerificationFailed,
    VolumeLost,
    VolumeRolledBack,
    VolumesCannotGrow,
    VolumesDiffer,
    WaitingForBackup,
    WaitingForCache,
    WaitingForPeer,
    WaitingForRole,
    WaitingForStorageCluster,
    WaitingForTable,
    WaitingForUpgrade,
    Waking,
    WorkerNotReady,
    WorkerOutage,
    WritesNotReplicated,
}

impl fmt::Display for Reason {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.as_str())
    }
}
