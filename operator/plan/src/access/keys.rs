//! Rotates the key of an `AccessKey`. A user has at most two keys, and IAM shows a secret only once.

use jiff::Timestamp;

use super::LiveKey;
use crate::{
    Health,
    crd::{Reason, access::AccessKey},
};

const DAY_SECONDS: i64 = 86_400;

/// What the Secret holds.
#[derive(Debug)]
pub struct Published {
    /// The id of the access key.
    pub id: String,
    /// The `spec.revision` for which the key was issued.
    pub revision: i32,
}

/// A pod that takes its environment from the Secret.
#[derive(Debug)]
pub struct Consumer {
    /// The name of the pod.
    pub pod: String,
    /// When the pod was created. A pod that is older than the published key may still use the previous one.
    pub created: Timestamp,
}

/// What to do with the keys of an `AccessKey`, and the report about the object.
#[derive(Debug, PartialEq, Eq)]
pub struct KeyPlan {
    /// The ids of the keys to delete.
    pub delete: Vec<String>,
    /// Whether to create a key afterwards, and write it into the Secret.
    pub issue: bool,
    /// The health once the plan has been carried out.
    pub health: Health,
}

/// Decides which of the user's `live` keys to delete, and whether to issue a new one.
pub fn plan(
    object: &AccessKey,
    published: Option<&Published>,
    live: &[LiveKey],
    consumers: &[Consumer],
    now: Timestamp,
) -> KeyPlan {
    let active = |id: &String| live.iter().find(|key| key.is_active && key.id == *id);
    let all_but = |kept: [Option<&LiveKey>; 2]| {
        let others = live.iter().filter(|key| !kept.iter().flatten().any(|kept| kept.id == key.id));
        others.map(|key| key.id.clone()).collect()
    };
    let Some((published, current)) =
        published.and_then(|published| Some((published, active(&published.id)?)))
    else {
        // Running pods still use the key of a deleted Secret.
        let last = object.status.as_ref().and_then(|status| active(status.access_key_id.as_ref()?));
        return KeyPlan { delete: all_but([last, None]), issue: true, health: Health::Synced };
    };
    let spec = &object.spec;
    let age = now.duration_since(current.created).as_secs();
    let consumer = consumers.iter().find(|pod| pod.created <= current.created);
    let overlaps = age < spec.overlap_seconds.map_or(DAY_SECONDS, i64::from);
    // A newer key never reached the Secret.
    let previous = live
        .iter()
        .find(|key| key.is_active && key.id != current.id && key.created <= current.created);
    let previous = previous.filter(|_| overlaps || consumer.is_some());
    let is_due = published.revision != spec.revision
        || spec.rotate_after_days.is_some_and(|days| age >= i64::from(days) * DAY_SECONDS);
    let rotating =
        |message| Health::Progressing { available: true, reason: Reason::Rotating, message };
    let health = match (previous, consumer) {
        (Some(key), Some(Consumer { pod, .. })) => {
            rotating(format!("the previous key {} stays valid until you replace pod {pod}", key.id))
        }
        (Some(key), None) if is_due => rotating(format!(
            "the next rotation waits until spec.overlapSeconds ends the previous key {}",
            key.id
        )),
        _ => Health::Synced,
    };
    KeyPlan {
        delete: all_but([Some(current), previous]),
        issue: is_due && previous.is_none(),
        health,
    }
}
