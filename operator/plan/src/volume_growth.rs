//! Decides how the volumes of a storage cluster grow when its spec asks for larger ones.
//!
//! First the claims ask for the new size, all at once: storage nodes go on meanwhile. A StatefulSet cannot change the claims that it
//! makes for new pods, so at the end it is made anew around its pods.

use super::{
    Health,
    absence::VolumeView,
    volumes::{StorageClassView, class_of},
};
use crate::{
    crd::{Reason, StorageClusterSpec},
    diff::quantity,
    live_set::LiveSet,
};

/// The next steps.
#[derive(Clone, Debug, PartialEq)]
pub struct VolumeGrowth {
    /// The claims that are to ask for the new size.
    pub claims: Vec<String>,
    /// The rack whose StatefulSet is to be made anew. One at a time: the others still tell how the pods were made.
    pub rack: Option<String>,
    /// How a cluster stands that is well otherwise.
    pub health: Health,
}

impl VolumeGrowth {
    /// Returns the health after these steps. `refusal` is that of a claim that Kubernetes has [`refused`].
    pub fn conclude(
        &self,
        refusal: Option<Health>,
        written: &StorageClusterSpec,
        reached: &str,
    ) -> Health {
        let mut health = refusal.unwrap_or_else(|| self.health.clone());
        if self.rack.is_none() {
            health.append(&way_back(written, reached));
        }
        health
    }
}

/// Whether the StatefulSet makes smaller claims than `size`.
fn is_outgrown(set: &LiveSet, size: &str) -> bool {
    set.volume_size.as_deref().is_some_and(|present| is_less(present, size))
}

/// The size that all volumes have reached. A StatefulSet gets a larger one only then, unless it is new: the claims of a deleted
/// object may be smaller than those that its successor asks for.
pub fn reached<'a>(sets: &'a [LiveSet], volumes: &'a [VolumeView]) -> Option<&'a str> {
    let of_sets = sets.iter().filter_map(|set| set.volume_size.as_deref());
    let of_volumes = volumes.iter().filter_map(|volume| volume.capacity.as_deref());
    of_sets.chain(of_volumes).min_by_key(|size| quantity(size))
}

/// The end of a message about volumes that do not grow: how to give that up. `spec` is the user's.
pub fn way_back(spec: &StorageClusterSpec, reached: &str) -> String {
    let limit = spec.autoscaling.as_ref().and_then(|limits| limits.max_volume_size.as_deref());
    let fields =
        [("spec.volume.size", Some(&*spec.volume.size)), ("spec.autoscaling.maxVolumeSize", limit)];
    let larger = fields.iter().filter(|(_, size)| size.is_some_and(|size| is_less(reached, size)));
    let larger: Vec<&str> = larger.map(|(field, _)| *field).collect();
    format!(" (to give up, set {} to {reached})", larger.join(" and "))
}

/// The steps towards volumes of `size`, as long as they have not [`reached`] it.
pub fn plan(
    size: &str,
    sets: &[LiveSet],
    volumes: &[VolumeView],
    classes: &[StorageClassView],
) -> VolumeGrowth {
    let progress =
        |message| Health::Progressing { available: true, reason: Reason::GrowingVolumes, message };
    let has = |present: &Option<String>| {
        present.as_deref().is_some_and(|present| !is_less(present, size))
    };
    let small: Vec<&VolumeView> = volumes.iter().filter(|volume| !has(&volume.size)).collect();
    if let Some(message) = small.iter().find_map(|volume| obstacle(volume, classes)) {
        let health =
            Health::Recoverable { available: true, reason: Reason::VolumesCannotGrow, message };
        return VolumeGrowth { claims: Vec::new(), rack: None, health };
    }
    let waiting: Vec<&VolumeView> =
        volumes.iter().filter(|volume| !has(&volume.capacity)).collect();
    if let Some(first) = waiting.first() {
        let trouble = first.trouble.as_ref().map_or_else(String::new, |why| format!(": {why}"));
        let message = format!(
            "{} of {} volumes have {size}; {} has {}{trouble}",
            volumes.len() - waiting.len(),
            volumes.len(),
            first.name,
            first.capacity.as_deref().unwrap_or("no volume yet"),
        );
        // A claim without a volume cannot change.
        let claims = small.iter().filter(|volume| volume.capacity.is_some());
        let claims = claims.map(|volume| volume.name.clone()).collect();
        return VolumeGrowth { claims, rack: None, health: progress(message) };
    }
    let outgrown = sets.iter().find(|set| is_outgrown(set, size));
    VolumeGrowth {
        claims: Vec::new(),
        rack: outgrown.map(|set| set.rack.clone()),
        health: progress(format!(
            "all volumes have {size}, and the operator is updating the claim templates"
        )),
    }
}

/// Whether the StatefulSet of `rack` can be deleted now without losing its pods.
///
/// The garbage collector may miss that a new StatefulSet has just adopted a pod. It then deletes that pod instead of orphaning it.
pub fn can_orphan_pods(rack: &str, sets: &[LiveSet]) -> bool {
    !sets.iter().any(|set| set.is_terminating || (set.is_new && set.rack == rack))
}

/// The health after Kubernetes has refused a larger claim.
pub fn refused(claim: &str, why: &str) -> Health {
    let message = format!("PersistentVolumeClaim {claim} cannot grow: {why}");
    Health::Recoverable { available: true, reason: Reason::VolumesCannotGrow, message }
}

/// Why this volume cannot grow.
pub(super) fn obstacle(volume: &VolumeView, classes: &[StorageClassView]) -> Option<String> {
    let named = volume.storage_class_name.as_deref();
    let Some(class) = class_of(named, classes) else {
        let name = named.unwrap_or_default();
        return Some(format!("the volumes cannot grow, because there is no StorageClass {name}"));
    };
    (!class.lets_volumes_grow).then(|| {
        format!(
            "the volumes cannot grow, because their StorageClass does not allow it. If its driver can do it: \
             kubectl patch storageclass {} --patch='{{\"allowVolumeExpansion\": true}}'",
            class.name
        )
    })
}

/// Whether one quantity is less than another. False if one cannot be read.
pub fn is_less(present: &str, wanted: &str) -> bool {
    matches!((quantity(present), quantity(wanted)), (Some(present), Some(wanted)) if present < wanted)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn volume(name: &str, size: &str, capacity: &str) -> VolumeView {
        VolumeView {
            name: name.to_owned(),
            size: Some(size.to_owned()),
            capacity: Some(capacity.to_owned()),
            storage_class_name: Some("fast".to_owned()),
            ..VolumeView::default()
        }
    }

    fn check(volumes: &[VolumeView], lets_grow: bool, steps: (&[&str], Option<&str>), part: &str) {
        let set = |rack: &str, size: &str| LiveSet {
            rack: rack.to_owned(),
            volume_size: Some(size.to_owned()),
            ..LiveSet::default()
        };
        let class = StorageClassView {
            name: "fast".to_owned(),
            is_default: false,
            waits_for_pod: true,
            lets_volumes_grow: lets_grow,
        };
        let sets = [set("a", "20480Mi"), set("b", "10Gi"), set("c", "10Gi")];
        let growth = plan("20Gi", &sets, volumes, &[class]);
        assert_eq!((growth.claims, growth.rack.as_deref()), (owned(steps.0), steps.1));
        assert!(growth.health.words().1.contains(part), "{:?}", growth.health);
    }

    fn owned(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn claims_grow_first_and_then_the_set_is_made_anew() {
        let before = [volume("one", "10Gi", "10Gi"), volume("two", "20Gi", "20Gi")];
        check(&before, true, (&["one"], None), "1 of 2 volumes have 20Gi; one has 10Gi");
        let mut asked = [volume("one", "20Gi", "10Gi"), volume("two", "20Gi", "20Gi")];
        asked[0].trouble = Some("waiting for the node".to_owned());
        check(&asked, true, (&[], None), "one has 10Gi: waiting for the node");
        let done = [volume("one", "20Gi", "20Gi"), volume("two", "20Gi", "20Gi")];
        check(&done, true, (&[], Some("b")), "all volumes have 20Gi");
    }

    #[test]
    fn a_class_that_does_not_let_volumes_grow_is_named_with_the_command() {
        let small = [volume("one", "10Gi", "10Gi")];
        check(&small, false, (&[], None), "kubectl patch storageclass fast --patch=");
        let mut other = small;
        other[0].storage_class_name = Some("gone".to_owned());
        check(&other, true, (&[], None), "there is no StorageClass gone");
    }

    #[test]
    fn a_set_is_not_deleted_while_it_adopts_pods_or_another_one_terminates() {
        let set = |rack: &str| LiveSet { rack: rack.to_owned(), ..LiveSet::default() };
        let sets = [LiveSet { is_new: true, ..set("a") }, set("b")];
        assert!(!can_orphan_pods("a", &sets) && can_orphan_pods("b", &sets));
        assert!(!can_orphan_pods("b", &[LiveSet { is_terminating: true, ..set("a") }, set("b")]));
    }

    #[test]
    fn a_claim_without_a_volume_waits() {
        let mut pending = [volume("one", "10Gi", "")];
        pending[0].capacity = None;
        check(&pending, true, (&[], None), "one has no volume yet");
    }
}
