//! Decides what to do when the cluster that a Table needs does not exist.
//!
//! The operator creates a cluster from the chart's values only where there was none before. The volumes of a deleted cluster
//! belong to its Region, account and racks, and its storage nodes refuse to serve with others.

use std::{collections::BTreeMap, time::Duration};

use jiff::Timestamp;
use serde_json::json;

use super::{memory, spread::Spread};
use crate::{crd::StorageClusterSpec, crd::storage_cluster::Rack};

/// How long the operator waits for the user's own cluster. `kubectl apply` of a folder may create the Table first, and a cluster
/// may be deleted and applied again.
pub const MOMENT: Duration = Duration::from_secs(5);

/// Annotation of the Secret with the list of callers. It holds the spec that the storage cluster last served with.
pub const SERVED_SPEC_ANNOTATION: &str = "stator.dev/storage-cluster-spec";

/// A missing cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Absence {
    /// For how long this operator has found it missing.
    pub lasts: Duration,
    /// What a deleted cluster has left.
    pub remains: Option<Box<Remains>>,
}

/// What a deleted StorageCluster has left.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Remains {
    /// Its Secret with the root access key.
    pub secret: Option<String>,
    /// The volume claims of its storage nodes.
    pub volumes: Vec<VolumeView>,
    /// The spec that it served with, if that was recorded.
    pub spec: Option<StorageClusterSpec>,
    /// Region and account in the status of a Table.
    pub home: Option<(String, String)>,
}

/// A volume claim of a storage node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VolumeView {
    /// Its name, which ends with the node's number in the rack.
    pub name: String,
    /// The rack of its storage node.
    pub rack: String,
    /// The requested size.
    pub size: Option<String>,
    /// The size of its volume; nothing before it has one.
    pub capacity: Option<String>,
    /// The StorageClass that the claim names, if any.
    pub storage_class_name: Option<String>,
    /// What its conditions say, for example why it does not grow.
    pub trouble: Option<String>,
    /// When the claim was created.
    pub created: Option<Timestamp>,
}

/// What the operator does about a cluster that does not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Wait so long: the user may still create the cluster.
    Wait(Duration),
    /// Create it: there was none before.
    Make,
    /// Ask the user: only a person knows whether a deleted cluster shall come back. The text says how.
    Ask(String),
}

impl Absence {
    /// Whether there was no cluster before, and the user has had time to create one.
    pub fn is_new(&self) -> bool {
        self.lasts >= MOMENT && self.remains.is_none()
    }

    /// Decides about the StorageCluster `name` of `namespace`.
    pub fn verdict(&self, name: &str, namespace: &str, defaults: &StorageClusterSpec) -> Verdict {
        match (MOMENT.checked_sub(self.lasts), &self.remains) {
            (Some(rest), _) if !rest.is_zero() => Verdict::Wait(rest),
            (_, None) => Verdict::Make,
            (_, Some(remains)) => Verdict::Ask(remains.way_back(name, namespace, defaults)),
        }
    }
}

impl Remains {
    /// Names what is left, and the command that brings the cluster back.
    fn way_back(&self, name: &str, namespace: &str, defaults: &StorageClusterSpec) -> String {
        let racks: Vec<String> = self.racks().into_keys().collect();
        let volumes = (!racks.is_empty())
            .then(|| format!("{} volumes (racks {})", self.volumes.len(), racks.join(", ")));
        let secret = self.secret.as_ref().map(|name| format!("Secret {name}"));
        let found: Vec<String> = [secret, volumes].into_iter().flatten().collect();
        let unsure = if self.spec.is_none() && self.home.is_none() {
            " (its Region and account are not known: check them first)"
        } else {
            ""
        };
        let manifest = json!({
            "apiVersion": "stator.dev/v1alpha1",
            "kind": "StorageCluster",
            "metadata": {"name": name, "namespace": namespace},
            "spec": self.spec(defaults),
        });
        // The shell's quotes need this, and JSON allows it.
        let manifest = manifest.to_string().replace('\'', "\\u0027");
        format!(
            "there is no StorageCluster {name}, and the operator never reuses its leftovers for a new cluster: {}. \
             To recreate it{unsure}: echo '{manifest}' | kubectl apply -f -",
            found.join(", ")
        )
    }

    /// The spec that fits the volumes, as far as it is known.
    fn spec(&self, defaults: &StorageClusterSpec) -> StorageClusterSpec {
        if let Some(spec) = &self.spec {
            return spec.clone();
        }
        // The smaller request, because the volumes may be on one machine.
        let mut spec = memory::with_request(defaults, Some(Spread::OneKubeNode));
        if let Some((region, account_id)) = &self.home {
            spec.region.clone_from(region);
            spec.account_id.clone_from(account_id);
        }
        let racks = self.racks();
        if let Some(nodes) = racks.values().max() {
            spec.nodes_per_rack = *nodes;
            let zone = |name: &String| {
                let known = defaults.racks.iter().find(|rack| rack.name == *name);
                known.and_then(|rack| rack.zone.clone())
            };
            spec.racks =
                racks.keys().map(|name| Rack { name: name.clone(), zone: zone(name) }).collect();
        }
        if let Some(volume) = self.volumes.first() {
            spec.volume.storage_class_name.clone_from(&volume.storage_class_name);
            if let Some(size) = &volume.size {
                spec.volume.size.clone_from(size);
            }
        }
        spec
    }

    /// The racks, and how many nodes each has.
    fn racks(&self) -> BTreeMap<String, i32> {
        let mut racks = BTreeMap::new();
        for volume in &self.volumes {
            let number = volume.name.rsplit('-').next();
            let number: i32 = number.and_then(|number| number.parse().ok()).unwrap_or(0);
            let nodes = racks.entry(volume.rack.clone()).or_insert(1);
            *nodes = (*nodes).max(number.saturating_add(1));
        }
        racks
    }
}

/// The fields of `spec` that do not fit the volumes of a cluster which served with `served`. With such a spec the storage nodes
/// would refuse to start.
pub fn mismatch(spec: &StorageClusterSpec, served: &StorageClusterSpec) -> Option<String> {
    let fields = [
        ("region", &spec.region, &served.region),
        ("accountId", &spec.account_id, &served.account_id),
    ];
    let differing: Vec<String> = fields
        .into_iter()
        .filter(|(_, wanted, served)| wanted != served)
        .map(|(field, wanted, served)| {
            format!("spec.{field} is {wanted}, and the volumes belong to a cluster with {served}")
        })
        .collect();
    (!differing.is_empty()).then(|| differing.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn volume(rack: &str, number: u32) -> VolumeView {
        VolumeView {
            name: format!("data-default-storage-{rack}-{number}"),
            rack: rack.to_owned(),
            size: Some("20Gi".to_owned()),
            storage_class_name: Some("fast".to_owned()),
            ..VolumeView::default()
        }
    }

    fn verdict(lasts: Duration, remains: Option<Remains>) -> Verdict {
        let remains = remains.map(Box::new);
        Absence { lasts, remains }.verdict("default", "shop", &StorageClusterSpec::default())
    }

    /// The spec in the command that a Table shows.
    fn restored(remains: Remains) -> (String, StorageClusterSpec) {
        let Verdict::Ask(text) = verdict(MOMENT, Some(remains)) else { panic!("nothing is asked") };
        let manifest = text.split('\'').nth(1).unwrap();
        let manifest: serde_json::Value = serde_json::from_str(manifest).unwrap();
        assert_eq!(manifest["metadata"]["namespace"], "shop");
        (text, serde_json::from_value(manifest["spec"].clone()).unwrap())
    }

    #[test]
    fn the_users_own_may_come_a_moment_later() {
        assert_eq!(verdict(Duration::ZERO, None), Verdict::Wait(MOMENT));
        assert_eq!(verdict(MOMENT / 5, Some(Remains::default())), Verdict::Wait(MOMENT * 4 / 5));
        assert_eq!(verdict(MOMENT, None), Verdict::Make);
        assert_eq!(verdict(MOMENT * 9, None), Verdict::Make);
    }

    #[test]
    fn the_spec_that_it_served_with_comes_back() {
        let spec = StorageClusterSpec {
            region: "eu-west-1".to_owned(),
            log_filter: Some("[request{table='a'}]=debug".to_owned()),
            ..StorageClusterSpec::default()
        };
        let (text, restored) = restored(Remains {
            secret: Some("default-root".to_owned()),
            volumes: vec![volume("a", 0), volume("b", 0), volume("c", 0)],
            spec: Some(spec.clone()),
            home: None,
        });
        assert_eq!(restored, spec);
        assert!(text.contains(": Secret default-root, 3 volumes (racks a, b, c). "), "{text}");
    }

    #[test]
    fn without_a_record_the_volumes_and_the_table_tell() {
        let (text, restored) = restored(Remains {
            secret: None,
            volumes: vec![volume("x", 0), volume("x", 1), volume("y", 1), volume("z", 0)],
            spec: None,
            home: Some(("eu-west-1".to_owned(), "123456789012".to_owned())),
        });
        assert_eq!(
            (restored.region.as_str(), restored.account_id.as_str()),
            ("eu-west-1", "123456789012")
        );
        let racks: Vec<&str> = restored.racks.iter().map(|rack| rack.name.as_str()).collect();
        assert_eq!((racks, restored.nodes_per_rack), (vec!["x", "y", "z"], 2));
        assert_eq!(restored.volume.size, "20Gi");
        assert_eq!(restored.volume.storage_class_name.as_deref(), Some("fast"));
        assert!(!text.contains("not known"), "{text}");
    }

    #[test]
    fn what_is_not_known_is_said() {
        let (text, _) =
            restored(Remains { secret: Some("default-root".to_owned()), ..Remains::default() });
        assert!(text.contains("Region and account are not known"), "{text}");
    }

    #[test]
    fn a_spec_that_does_not_fit_the_volumes_is_told_apart() {
        let served = StorageClusterSpec::default();
        let mut spec =
            StorageClusterSpec { log_filter: Some("debug".to_owned()), ..served.clone() };
        spec.racks.truncate(1);
        assert_eq!(mismatch(&spec, &served), None);
        spec.region = "eu-west-1".to_owned();
        assert_eq!(
            mismatch(&spec, &served).as_deref(),
            Some("spec.region is eu-west-1, and the volumes belong to a cluster with us-east-1")
        );
    }
}
