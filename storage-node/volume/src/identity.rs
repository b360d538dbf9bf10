//! Who this node is, and when a cluster may begin.
//!
//! The identity of a node lies on its volume and nowhere else. So the node notices a volume that was lost, or mounted under
//! another name, before that does harm. The rules (ADR 0013, 0026, 0028 and 0029):
//!
//! 1. A cluster begins only when every listed peer reports an empty volume.
//! 2. The first name in order mints the cluster id and the founding plan, and writes both to its volume. It hands them to
//!    every peer, and records completion when each peer has stored them. With the plan comes the format level at which the
//!    cluster begins: the newest that all peers know.
//! 3. An empty volume under a name that is new to an existing cluster becomes a new node.
//! 4. An empty volume under a name that an existing cluster knows does not vote, and says why. On request it becomes a new node
//!    of that name.
//! 5. The volume of a node that was replaced or has left stays out.
//! 6. A node whose data is damaged becomes a new node of its name, when the others have whole copies (ADR 0031). So does one
//!    whose volume was rolled back (ADR 0035).

pub mod bootstrap;
mod groups;
pub mod names;
mod plan;
pub mod volume;

pub use self::bootstrap::{Bootstrap, BootstrapError, Outcome};
pub use self::groups::group_configs;
pub use self::plan::{contact_at, node_id_at};
pub use self::volume::{Founding, FoundingNode, IdentityError, VolumeIdentity};
