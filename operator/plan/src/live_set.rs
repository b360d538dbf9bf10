//! A rack's StatefulSet, as plans and builders see it.

/// The parts of a rack's StatefulSet that matter here.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LiveSet {
    /// The name of the rack.
    pub rack: String,
    /// The number of pods that the StatefulSet asks for.
    pub replicas: i32,
    /// Where the rack runs, if its spec has said so.
    pub zone: Option<String>,
    /// The size of the volume that a new pod gets.
    pub volume_size: Option<String>,
    /// The image of the storage node in the template.
    pub image: Option<String>,
    /// Whether the template has the Cluster Autoscaler's annotation.
    pub has_disposable_volumes: bool,
    /// Whether the template has the port for replication between Regions.
    pub has_replication_port: bool,
    /// Whether the template has the variable with the CPU request.
    pub has_cpu_request: bool,
    /// The argument `--peers` in the template.
    pub peers_argument: Option<String>,
    /// The StatefulSet controller has not observed this set yet, and may be about to adopt pods.
    pub is_new: bool,
    /// Whether the StatefulSet is being deleted.
    pub is_terminating: bool,
}
