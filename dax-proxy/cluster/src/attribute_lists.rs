//! Attribute lists of the native protocol, known to all nodes before a client learns of them.

use stator_dax_codec::native::AttributeList;

use super::Cluster;
use super::message::{FindList, KeepLists};

impl Cluster {
    /// Sends lists to all nodes before a client learns their ids. A node that misses this asks the others when a client
    /// brings such an id.
    ///
    /// `false`: one of the ids means another list on some node.
    pub async fn share_lists(&self, lists: &[AttributeList]) -> bool {
        if lists.is_empty() {
            return true;
        }
        let names = lists.iter().map(|list| list.names.to_vec()).collect();
        let kept = self.ask_all(&KeepLists { lists: names }).await;
        // A node that has no space for more refuses, too.
        if kept.contains(&Ok(false)) {
            for list in lists {
                let known = self.ask_all(&FindList { id: list.id }).await;
                let mut known = known.into_iter().flatten().flatten();
                if known.any(|names| *names != *list.names) {
                    return false;
                }
            }
        }
        true
    }

    /// The names behind a list's id, if any other node knows them.
    pub async fn find_list(&self, id: i64) -> Option<Vec<String>> {
        let answers = self.ask_all(&FindList { id }).await;
        answers.into_iter().flatten().find_map(|answer| answer)
    }
}
