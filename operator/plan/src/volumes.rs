//! Finds out why volumes keep their pods from starting.

/// The parts of a StorageClass that matter here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StorageClassView {
    /// The name by which claims ask for the class.
    pub name: String,
    /// Whether claims without a class get this one.
    pub is_default: bool,
    /// Whether a volume is created in the zone of its pod. Otherwise it is created at once in any zone, and the pod must follow.
    pub waits_for_pod: bool,
    /// Whether a claim may ask for a larger size later.
    pub lets_volumes_grow: bool,
}

/// The class of this name, or else the default class.
pub(super) fn class_of<'a>(
    named: Option<&str>,
    classes: &'a [StorageClassView],
) -> Option<&'a StorageClassView> {
    classes.iter().find(|class| named.map_or(class.is_default, |name| class.name == name))
}

/// What is wrong with the class that `spec.volume` names, or else with the default class.
pub fn class_trouble(named: Option<&str>, classes: &[StorageClassView]) -> Option<String> {
    match (class_of(named, classes), named) {
        (Some(class), _) if class.waits_for_pod => None,
        (Some(class), _) => Some(format!(
            "StorageClass {} creates volumes before the pods are scheduled, in any zone (volumeBindingMode Immediate): \
             choose one with WaitForFirstConsumer for spec.volume.storageClassName",
            class.name
        )),
        (None, Some(name)) => Some(format!("there is no StorageClass {name}")),
        (None, None) => Some(
            "there is no default StorageClass: name one in spec.volume.storageClassName".to_owned(),
        ),
    }
}

/// The storage pods that mount a claim for backups.
#[derive(Clone, Copy, Debug)]
pub struct Writers {
    /// Their number.
    pub pods: usize,
    /// Whether they share one machine, where ReadWriteOnce serves them all.
    pub are_on_one_kube_node: bool,
}

/// What is wrong with the claim that all storage nodes mount for backups. `modes` are its access modes; nothing if there is no such
/// claim.
pub fn shared_claim_trouble(
    store: &str,
    name: &str,
    modes: Option<&[String]>,
    Writers { pods, are_on_one_kube_node }: Writers,
) -> Option<String> {
    let field = format!("{store}.volumeClaimName");
    let Some(modes) = modes else {
        return Some(format!("{field}: there is no PersistentVolumeClaim {name}"));
    };
    let has = |wanted: &str| modes.iter().any(|mode| mode == wanted);
    let is_shared = has("ReadWriteMany") || (are_on_one_kube_node && has("ReadWriteOnce"));
    let is_enough = is_shared || (pods == 1 && modes.iter().any(|mode| mode != "ReadOnlyMany"));
    (!is_enough).then(|| {
        format!(
            "{field}: {pods} storage nodes write to the PersistentVolumeClaim {name}, so it needs the access mode ReadWriteMany, and \
             has {}. If Kubernetes had only one node when the cluster was created, set spec.podAntiAffinityType: auto instead",
            modes.join(", ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_for_backups_has_to_be_shared() {
        let trouble = |modes: Option<&[&str]>, pods| {
            let modes: Option<Vec<String>> =
                modes.map(|modes| modes.iter().map(|mode| (*mode).to_owned()).collect());
            shared_claim_trouble(
                "spec.backup",
                "shared",
                modes.as_deref(),
                Writers { pods, are_on_one_kube_node: false },
            )
        };
        assert_eq!(trouble(Some(&["ReadWriteMany"]), 3), None);
        assert_eq!(trouble(Some(&["ReadWriteOnce"]), 1), None);
        assert!(trouble(Some(&["ReadWriteOnce"]), 3).unwrap().contains("has ReadWriteOnce"));
        assert!(
            trouble(Some(&["ReadWriteOnce"]), 3).unwrap().contains("podAntiAffinityType: auto")
        );
        assert!(trouble(Some(&["ReadOnlyMany"]), 1).is_some());
        assert!(trouble(None, 3).unwrap().contains("there is no PersistentVolumeClaim shared"));
    }

    fn class(name: &str, is_default: bool, waits_for_pod: bool) -> StorageClassView {
        let lets_volumes_grow = false;
        StorageClassView { name: name.to_owned(), is_default, waits_for_pod, lets_volumes_grow }
    }

    fn check(named: Option<&str>, classes: &[StorageClassView], expected: Option<&str>) {
        let trouble = class_trouble(named, classes);
        match expected {
            Some(part) => assert!(trouble.as_ref().unwrap().contains(part), "{trouble:?}"),
            None => assert_eq!(trouble, None),
        }
    }

    #[test]
    fn a_class_that_does_not_wait_is_named() {
        let classes = [class("now", true, false), class("later", false, true)];
        check(None, &classes, Some("StorageClass now creates volumes before"));
        check(Some("later"), &classes, None);
        check(Some("never"), &classes, Some("no StorageClass never"));
        check(None, &classes[1..], Some("no default StorageClass"));
    }
}
