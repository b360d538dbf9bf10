//! The calls that describe targets and their parts.

use serde_json::{Value, json};

use crate::command::find_by_arn;
use crate::dimension::{NAMESPACE, hash, uuid};
use crate::target::{Action, Activity, Policy};
use crate::{Account, Error, ErrorCode, Target, Targets};

const PAGE_MAX: usize = 50;

/// A parsed call that reads targets, their policies, actions, activities or tags.
#[derive(Debug)]
pub struct Query(Question);

#[derive(Debug)]
enum Question {
    List(Filter),
    Tags(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Listed {
    Targets,
    Policies,
    Actions,
    Activities,
}

#[derive(Debug)]
pub(crate) struct Filter {
    pub(crate) listed: Listed,
    pub(crate) namespace: String,
    pub(crate) resource_id: Option<String>,
    pub(crate) dimension: Option<String>,
    /// Of policies or actions, or the resource ids of targets. Empty for all.
    pub(crate) names: Vec<String>,
    pub(crate) limit: usize,
    pub(crate) token: Option<String>,
}

#[derive(Clone, Copy)]
enum Part<'a> {
    Target,
    Policy(&'a Policy),
    Action(&'a str, &'a Action),
    Activity(&'a Activity),
}

impl Query {
    pub(crate) fn list(filter: Filter) -> Self {
        Self(Question::List(filter))
    }

    pub(crate) fn tags(arn: String) -> Self {
        Self(Question::Tags(arn))
    }

    /// `former` has the deregistered targets.
    ///
    /// # Errors
    /// InvalidNextTokenException or ResourceNotFoundException.
    pub fn answer(
        &self,
        targets: &Targets,
        former: &Targets,
        account: Account<'_>,
    ) -> Result<Value, Error> {
        match &self.0 {
            Question::List(filter) => filter.page(targets, former, account),
            Question::Tags(arn) => Ok(json!({"Tags": find_by_arn(targets, account, arn)?.tags})),
        }
    }
}

impl Filter {
    fn page(
        &self,
        targets: &Targets,
        former: &Targets,
        account: Account<'_>,
    ) -> Result<Value, Error> {
        let after = self.token.as_deref().map(position_in).transpose()?.unwrap_or_default();
        let limit = self.limit.min(PAGE_MAX);
        // One more than a page, to know whether another follows.
        let mut first = std::collections::BTreeMap::new();
        let former = former.values().filter(|_| self.listed == Listed::Activities);
        for target in targets.values().chain(former).filter(|target| self.admits(target)) {
            for part in self.parts(target) {
                let position = part.position(target);
                if position > after {
                    first.insert(position, (target, part));
                }
                if first.len() > limit + 1 {
                    first.pop_last();
                }
            }
        }
        let last = first.keys().nth(limit - 1).filter(|_| first.len() > limit);
        let page = first.values().take(limit).map(|(target, part)| part.describe(target, account));
        let member = match self.listed {
            Listed::Targets => "ScalableTargets",
            Listed::Policies => "ScalingPolicies",
            Listed::Actions => "ScheduledActions",
            Listed::Activities => "ScalingActivities",
        };
        let token = last.map(|position| token_of(position));
        Ok(without_nulls(json!({member: page.collect::<Vec<_>>(), "NextToken": token})))
    }

    fn admits(&self, target: &Target) -> bool {
        let dimension = &target.dimension;
        self.namespace == NAMESPACE
            && self.resource_id.as_ref().is_none_or(|id| *id == dimension.resource.to_string())
            && self.dimension.as_ref().is_none_or(|name| name == dimension.name())
    }

    fn parts<'t>(&self, target: &'t Target) -> Vec<Part<'t>> {
        let is_named =
            |name: &str| self.names.is_empty() || self.names.iter().any(|given| given == name);
        match self.listed {
            Listed::Targets if is_named(&target.dimension.resource.to_string()) => {
                vec![Part::Target]
            }
            Listed::Targets => Vec::new(),
            Listed::Policies => {
                target.policy.iter().filter(|held| is_named(&held.name)).map(Part::Policy).collect()
            }
            Listed::Actions => {
                let named = target.actions.iter().filter(|(name, _)| is_named(name));
                named.map(|(name, action)| Part::Action(name, action)).collect()
            }
            Listed::Activities => target.progress.activities.iter().map(Part::Activity).collect(),
        }
    }
}

impl Part<'_> {
    /// Sorts by name, and activities newest first.
    fn position(self, target: &Target) -> String {
        let (resource, dimension) = (&target.dimension.resource, target.dimension.name());
        match self {
            Self::Target | Self::Policy(_) => format!("{resource} {dimension}"),
            Self::Action(name, _) => format!("{resource} {dimension} {name}"),
            Self::Activity(Activity { millis, number, .. }) => {
                format!("{:016x} {resource} {dimension} {:016x}", !millis, !number)
            }
        }
    }

    fn describe(self, target: &Target, account: Account<'_>) -> Value {
        let dimension = &target.dimension;
        let own = match self {
            Self::Target => json!({
                "ScalableTargetARN": account.target_arn(target.id()),
                "MinCapacity": target.min,
                "MaxCapacity": target.max,
                "RoleARN": account.role_arn(),
                "CreationTime": seconds(target.created_millis),
                "SuspendedState": {
                    "DynamicScalingInSuspended": target.suspended.scale_in,
                    "DynamicScalingOutSuspended": target.suspended.scale_out,
                    "ScheduledScalingSuspended": target.suspended.scheduled,
                },
            }),
            Self::Policy(policy) => json!({
                "PolicyARN": account.policy_arn(dimension, &policy.name),
                "PolicyName": policy.name,
                "PolicyType": "TargetTrackingScaling",
                "TargetTrackingScalingPolicyConfiguration": merged(
                    json!(policy.tracking),
                    json!({"PredefinedMetricSpecification": {"PredefinedMetricType": dimension.kind.metric()}}),
                ),
                "Alarms": account.alarms(dimension, &policy.name, policy.tracking),
                "CreationTime": seconds(policy.created_millis),
            }),
            Self::Action(name, action) => json!({
                "ScheduledActionARN": account.action_arn(dimension, name),
                "ScheduledActionName": name,
                "Schedule": action.timing.expression,
                "Timezone": action.timing.zone,
                "StartTime": action.timing.start_millis.map(seconds),
                "EndTime": action.timing.end_millis.map(seconds),
                "ScalableTargetAction": without_nulls(json!({"MinCapacity": action.min, "MaxCapacity": action.max})),
                "CreationTime": seconds(action.created_millis),
            }),
            Self::Activity(activity) => json!({
                "ActivityId": uuid(hash(&self.position(target))),
                "Description": activity.description,
                "Cause": activity.cause,
                "StartTime": seconds(activity.millis),
                "EndTime": seconds(activity.millis),
                "StatusCode": if activity.is_successful { "Successful" } else { "Failed" },
                "StatusMessage": activity.message,
            }),
        };
        let names = json!({
            "ServiceNamespace": NAMESPACE,
            "ResourceId": dimension.resource.to_string(),
            "ScalableDimension": dimension.name(),
        });
        merged(own, names)
    }
}

pub(crate) fn without_nulls(mut object: Value) -> Value {
    if let Value::Object(members) = &mut object {
        members.retain(|_, value| !value.is_null());
    }
    object
}

fn merged(mut object: Value, more: Value) -> Value {
    if let (Value::Object(members), Value::Object(more)) = (&mut object, more) {
        members.extend(more);
    }
    without_nulls(object)
}

fn seconds(millis: u64) -> f64 {
    millis as f64 / 1_000.0
}

/// The hash tells a token from any other text.
fn token_of(position: &str) -> String {
    format!("{}-{:x}", hex::encode(position), hash(position) >> 96)
}

fn position_in(token: &str) -> Result<String, Error> {
    let bytes = token.split_once('-').and_then(|(digits, _)| hex::decode(digits).ok());
    let position = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
    position.filter(|position| token_of(position) == token).ok_or_else(|| {
        Error::new(ErrorCode::InvalidNextTokenException, "The NextToken value is not valid")
    })
}
