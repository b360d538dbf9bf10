//! A scalable target with all that belongs to it.
//!
//! The catalog stores these types in postcard and the backup store in JSON. So names and order of their fields are a format.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::schedule::Timing;
use crate::{Dimension, TargetId};

/// Amazon's quota for DynamoDB.
pub(crate) const TARGETS_MAX: usize = 5_000;
/// Deregistered targets whose activities are kept. The one with the oldest last activity makes space.
pub(crate) const FORMER_TARGETS_MAX: usize = 1_000;
pub(crate) const TAGS_MAX: usize = 50;
/// Each activity rewrites its target, and every node has all targets in memory. So these two are lower than Amazon's.
pub(crate) const ACTIONS_MAX: usize = 50;
pub(crate) const ACTIVITIES_MAX: usize = 50;

/// Scalable targets by their ids.
pub type Targets = BTreeMap<TargetId, Arc<Target>>;

/// A dimension that is registered for auto scaling, with its bounds, policy, scheduled actions and activities.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Target {
    /// The capacity that is scaled.
    pub dimension: Dimension,
    pub(crate) created_millis: u64,
    pub(crate) min: u64,
    pub(crate) max: u64,
    pub(crate) suspended: Suspended,
    /// The values of the target's tags, by tag key.
    pub tags: BTreeMap<String, String>,
    pub(crate) policy: Option<Policy>,
    /// By name.
    pub(crate) actions: BTreeMap<String, Action>,
    pub(crate) progress: Progress,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Suspended {
    pub(crate) scale_in: bool,
    pub(crate) scale_out: bool,
    pub(crate) scheduled: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Policy {
    pub(crate) name: String,
    pub(crate) created_millis: u64,
    pub(crate) tracking: Tracking,
}

/// The members that the policies of both APIs share. An absent one stays absent in descriptions.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Tracking {
    /// Percent.
    pub(crate) target_value: f64,
    /// Seconds.
    pub(crate) scale_out_cooldown: Option<i32>,
    pub(crate) scale_in_cooldown: Option<i32>,
    pub(crate) disable_scale_in: Option<bool>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Action {
    pub(crate) created_millis: u64,
    pub(crate) timing: Timing,
    pub(crate) min: Option<u64>,
    pub(crate) max: Option<u64>,
    /// `None` if it never fires again. The change that fires it also advances this.
    pub(crate) due_millis: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Progress {
    /// Capacity has been seen between the present bounds. From then on, only the policy overrides a capacity set by hand.
    pub(crate) has_fitted: bool,
    /// Why UpdateTable has refused the last change. A repeated refusal is no new activity.
    pub(crate) refusal: Option<String>,
    pub(crate) scaled_out_millis: Option<u64>,
    pub(crate) scaled_in_millis: Option<u64>,
    /// Oldest first.
    pub(crate) activities: Vec<Activity>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Activity {
    /// Counts the activities of its target.
    pub(crate) number: u64,
    pub(crate) millis: u64,
    pub(crate) description: String,
    pub(crate) cause: String,
    pub(crate) is_successful: bool,
    pub(crate) message: String,
}

impl Target {
    /// Returns the id, which depends only on the dimension.
    pub fn id(&self) -> TargetId {
        self.dimension.id()
    }

    /// What a backup keeps: everything but activities and cooldowns.
    #[must_use]
    pub fn settings(&self) -> Self {
        Self {
            dimension: self.dimension.clone(),
            tags: self.tags.clone(),
            policy: self.policy.clone(),
            actions: self.actions.clone(),
            progress: Progress::default(),
            ..*self
        }
    }

    /// What remains of a deregistered target: its activities, if it has any.
    pub(crate) fn remains(&self) -> Option<Self> {
        let activities = Some(&self.progress.activities).filter(|all| !all.is_empty())?.clone();
        Some(Self {
            dimension: self.dimension.clone(),
            tags: BTreeMap::new(),
            policy: None,
            actions: BTreeMap::new(),
            progress: Progress { activities, ..Progress::default() },
            ..*self
        })
    }

    pub(crate) fn set_bounds(&mut self, min: u64, max: u64) {
        if (min, max) != (self.min, self.max) {
            self.progress.refusal = None;
        }
        (self.min, self.max) = (min, max);
        self.progress.has_fitted = false;
    }

    /// `outcome` has the status message. The oldest activity makes space.
    pub(crate) fn record(
        &mut self,
        millis: u64,
        description: String,
        cause: String,
        outcome: Result<String, String>,
    ) {
        let activities = &mut self.progress.activities;
        let number = activities.last().map_or(0, |last| last.number + 1);
        if activities.len() >= ACTIVITIES_MAX {
            activities.remove(0);
        }
        let is_successful = outcome.is_ok();
        let (Ok(message) | Err(message)) = outcome;
        activities.push(Activity { number, millis, description, cause, is_successful, message });
    }
}
