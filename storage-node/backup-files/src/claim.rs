//! `cluster.json`: proves that all nodes of a cluster see the same folder, and that no other cluster writes there.

use stator_kit::task::boxed;

use crate::manifest::{ClusterManifest, load, write};
use crate::read::FileError;
use crate::store::{BackupStore, RefusalKind, StoreError};

const PATH: &str = "cluster.json";

/// Writes `cluster.json` unless it is there, and returns what is in the store afterwards. Its token is that of the first node that
/// wrote. A node that reads another token than its peers sees another folder.
///
/// Where a store cannot write only what is new, two nodes that begin at the same moment may each read their own token. So a node
/// whose token differs asks again before it complains.
///
/// # Errors
/// [`StoreError::Refused`] if the folder belongs to another cluster, and others.
#[boxed]
pub async fn claim(
    store: &BackupStore,
    own: &ClusterManifest,
) -> Result<ClusterManifest, FileError> {
    let found = match load::<ClusterManifest>(store, PATH).await {
        Err(FileError::Store(StoreError::Missing { .. })) => {
            store.put_new(PATH, write(own)).await?;
            load::<ClusterManifest>(store, PATH).await?
        }
        found => found?,
    };
    if found.cluster_id != own.cluster_id {
        let reason = format!(
            "the cluster {} writes here, and this one is {}; give each its own prefix",
            found.cluster_id, own.cluster_id
        );
        let kind = RefusalKind::Other;
        return Err(StoreError::Refused { store: store.to_string(), kind, reason }.into());
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(cluster_id: &str, token: &str) -> ClusterManifest {
        ClusterManifest {
            cluster_id: cluster_id.to_owned(),
            region: "us-east-1".to_owned(),
            account_id: "000000000000".to_owned(),
            token: token.to_owned(),
        }
    }

    #[tokio::test]
    async fn all_nodes_read_the_token_of_the_first() {
        let folder = tempfile::tempdir().unwrap();
        for store in [BackupStore::in_memory(), BackupStore::in_directory(folder.path()).unwrap()] {
            let token = |own: ClusterManifest| {
                let store = store.clone();
                async move { claim(&store, &own).await.map(|found| found.token) }
            };
            let (one, two) = tokio::join!(token(node("a", "1")), token(node("a", "2")));
            let (one, two) = (one.unwrap(), two.unwrap());
            assert_eq!(one, two);
            assert_eq!(token(node("a", "3")).await.unwrap(), one);
            let other = BackupStore::in_memory();
            assert_eq!(claim(&other, &node("a", "3")).await.unwrap().token, "3");
            let refused = token(node("b", "4")).await.unwrap_err().to_string();
            assert!(refused.contains("the cluster a writes here, and this one is b"), "{refused}");
        }
    }
}
