//! Parses the calls of Application Auto Scaling, and checks what needs no state.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use crate::command::{Command, Edit, PutAction, Register};
use crate::dimension::Dimension;
use crate::error::require;
use crate::query::{Filter, Listed, Query};
use crate::target::Tracking;
use crate::{Account, Error, ErrorCode};

/// The largest valid call, with 200 tag keys of escaped characters, is smaller.
const BODY_BYTES_MAX: usize = 512 << 10;
/// The end of the year 9999.
const SECONDS_MAX: f64 = 253_402_207_200.0;

/// The supported operations of Application Auto Scaling. Each parses from its name in `X-Amz-Target`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::EnumString, strum::IntoStaticStr)]
pub enum Operation {
    /// Removes the policy of a target.
    DeleteScalingPolicy,
    /// Removes one scheduled action of a target.
    DeleteScheduledAction,
    /// Removes a target with its policy and its scheduled actions.
    DeregisterScalableTarget,
    /// Lists targets with their bounds.
    DescribeScalableTargets,
    /// Lists the recorded scaling activities, also those of deregistered targets.
    DescribeScalingActivities,
    /// Lists the policies of targets.
    DescribeScalingPolicies,
    /// Lists the scheduled actions of targets.
    DescribeScheduledActions,
    /// Returns the tags of one target.
    ListTagsForResource,
    /// Creates or replaces the one target tracking policy of a target.
    PutScalingPolicy,
    /// Creates or changes an action that sets a target's bounds on a schedule.
    PutScheduledAction,
    /// Creates a target, or changes its bounds and which scaling is suspended.
    RegisterScalableTarget,
    /// Adds tags to a target, or replaces their values.
    TagResource,
    /// Removes tags from a target.
    UntagResource,
}

/// A request, and what its caller needs rights to.
#[derive(Debug)]
pub struct Call {
    /// What to carry out once the caller is authorised.
    pub request: Request,
    /// The ARN of the target, or `*`.
    pub resource: String,
    /// The table whose capacity the call affects.
    pub table: Option<String>,
    /// The `ScalableDimension` of the target, if the call names one that way.
    pub dimension: Option<&'static str>,
    /// The tags that the call sets, for `aws:RequestTag` and `aws:TagKeys`.
    pub added_tags: BTreeMap<String, String>,
    /// The keys of the tags that the call removes, for `aws:TagKeys`.
    pub removed_tags: Vec<String>,
}

/// What a call asks for: a read or a change.
#[derive(Debug)]
pub enum Request {
    /// A call that only reads targets.
    Query(Query),
    /// A call that changes targets, which the leader of the meta group executes.
    Command(Command),
}

/// The members of all requests.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Members {
    service_namespace: Option<String>,
    resource_id: Option<String>,
    scalable_dimension: Option<String>,
    min_capacity: Option<i32>,
    max_capacity: Option<i32>,
    suspended_state: Option<SuspendedState>,
    #[serde(rename = "ResourceARN")]
    resource_arn: Option<String>,
    tags: Option<BTreeMap<String, String>>,
    tag_keys: Option<Vec<String>>,
    policy_name: Option<String>,
    policy_type: Option<String>,
    target_tracking_scaling_policy_configuration: Option<Configuration>,
    scheduled_action_name: Option<String>,
    schedule: Option<String>,
    timezone: Option<String>,
    start_time: Option<f64>,
    end_time: Option<f64>,
    scalable_target_action: Option<Bounds>,
    resource_ids: Option<Vec<String>>,
    policy_names: Option<Vec<String>>,
    scheduled_action_names: Option<Vec<String>>,
    max_results: Option<i32>,
    next_token: Option<String>,
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SuspendedState {
    dynamic_scaling_in_suspended: Option<bool>,
    dynamic_scaling_out_suspended: Option<bool>,
    scheduled_scaling_suspended: Option<bool>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Configuration {
    #[serde(flatten)]
    tracking: Tracking,
    predefined_metric_specification: Option<Metric>,
    customized_metric_specification: Option<IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Metric {
    predefined_metric_type: String,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Bounds {
    min_capacity: Option<i32>,
    max_capacity: Option<i32>,
}

impl Operation {
    /// Whether the operation changes no target.
    pub fn is_read_only(self) -> bool {
        ["Describe", "List"].iter().any(|verb| <&str>::from(self).starts_with(verb))
    }

    /// As policies name it.
    pub fn action(self) -> String {
        format!("application-autoscaling:{}", <&str>::from(self))
    }
}

impl Call {
    /// # Errors
    /// SerializationException or ValidationException.
    pub fn parse(operation: Operation, body: &[u8], account: Account<'_>) -> Result<Self, Error> {
        let members: Members = from_json(body)?;
        let (mut added_tags, mut removed_tags) = (BTreeMap::new(), Vec::new());
        let edit = |edit| Ok(Request::Command(Command::edit(members.dimension()?, edit)));
        let list = |listed, names| Ok(Request::Query(Query::list(members.filter(listed, names)?)));
        let request: Result<Request, Error> = match operation {
            Operation::RegisterScalableTarget => {
                let register = members.register()?;
                added_tags.clone_from(&register.tags);
                edit(Edit::Register(register))
            }
            Operation::DeregisterScalableTarget => edit(Edit::Deregister),
            Operation::PutScalingPolicy => edit(members.put_policy()?),
            Operation::DeleteScalingPolicy => {
                edit(Edit::DeletePolicy(required(&members.policy_name, "policyName")?.clone()))
            }
            Operation::PutScheduledAction => edit(Edit::PutAction(members.put_action()?)),
            Operation::DeleteScheduledAction => edit(Edit::DeleteAction(members.action_name()?)),
            Operation::DescribeScalableTargets => list(Listed::Targets, &members.resource_ids),
            Operation::DescribeScalingPolicies => list(Listed::Policies, &members.policy_names),
            Operation::DescribeScheduledActions => {
                list(Listed::Actions, &members.scheduled_action_names)
            }
            Operation::DescribeScalingActivities => list(Listed::Activities, &None),
            Operation::ListTagsForResource => Ok(Request::Query(Query::tags(members.arn()?))),
            Operation::TagResource => {
                added_tags.clone_from(required(&members.tags, "tags")?);
                Ok(Request::Command(Command::tag(members.arn()?, added_tags.clone(), Vec::new())))
            }
            Operation::UntagResource => {
                removed_tags.clone_from(required(&members.tag_keys, "tagKeys")?);
                let command = Command::tag(members.arn()?, BTreeMap::new(), removed_tags.clone());
                Ok(Request::Command(command))
            }
        };
        let request = request?;
        check_tags(&added_tags, &removed_tags)?;
        let (resource, table) = match operation {
            Operation::ListTagsForResource | Operation::TagResource | Operation::UntagResource => {
                (members.arn()?, None)
            }
            _ if operation.is_read_only() => ("*".to_owned(), None),
            _ => {
                let dimension = members.dimension()?;
                (account.target_arn(dimension.id()), Some(dimension.resource.table))
            }
        };
        let dimension = table.as_ref().and_then(|_| Some(members.dimension().ok()?.name()));
        Ok(Self { request, resource, table, dimension, added_tags, removed_tags })
    }
}

impl Members {
    fn dimension(&self) -> Result<Dimension, Error> {
        Dimension::parse(
            required(&self.service_namespace, "serviceNamespace")?,
            required(&self.resource_id, "resourceId")?,
            required(&self.scalable_dimension, "scalableDimension")?,
        )
    }

    fn arn(&self) -> Result<String, Error> {
        let arn = required(&self.resource_arn, "resourceARN")?;
        let is_target = arn.len() <= 1_011
            && arn.bytes().all(|byte| byte.is_ascii_graphic())
            && matches!(
                *arn.split([':', '/']).collect::<Vec<_>>(),
                ["arn", _, "application-autoscaling", _, _, "scalable-target", _]
            );
        require(is_target, "ResourceARN must be the ARN of a scalable target")?;
        Ok(arn.clone())
    }

    fn register(&self) -> Result<Register, Error> {
        let suspended = self.suspended_state.unwrap_or_default();
        let (min, max) = bounds(self.min_capacity, self.max_capacity)?;
        Ok(Register {
            min,
            max,
            suspend_in: suspended.dynamic_scaling_in_suspended,
            suspend_out: suspended.dynamic_scaling_out_suspended,
            suspend_scheduled: suspended.scheduled_scaling_suspended,
            tags: self.tags.clone().unwrap_or_default(),
        })
    }

    fn put_policy(&self) -> Result<Edit, Error> {
        let name = required(&self.policy_name, "policyName")?;
        require(
            self.policy_type.as_deref().is_none_or(|kind| kind == "TargetTrackingScaling"),
            "DynamoDB supports only the PolicyType TargetTrackingScaling",
        )?;
        let configuration = required(
            &self.target_tracking_scaling_policy_configuration,
            "targetTrackingScalingPolicyConfiguration",
        )?;
        let dimension = self.dimension()?;
        let (scaled, expected) = (dimension.name(), dimension.kind.metric());
        require(
            configuration.customized_metric_specification.is_none(),
            &format!("Scalable dimension {scaled} does not support CustomizedMetricSpecification."),
        )?;
        let metric = configuration.predefined_metric_specification.as_ref();
        require(
            metric.is_some_and(|metric| metric.predefined_metric_type == expected),
            &format!(
                "Scalable dimension {scaled} only supports the following predefined metric types: {expected}"
            ),
        )?;
        check_policy(name, configuration.tracking)?;
        Ok(Edit::PutPolicy(name.clone(), configuration.tracking))
    }

    fn action_name(&self) -> Result<String, Error> {
        let name = required(&self.scheduled_action_name, "scheduledActionName")?;
        require(
            is_name(name) && name.trim_matches(' ') == name && !name.contains([':', '/', '|']),
            "ScheduledActionName must have 1 to 256 printable characters, none of : / |, and no space at either end",
        )?;
        Ok(name.clone())
    }

    fn put_action(&self) -> Result<PutAction, Error> {
        let (start_millis, end_millis) = (millis(self.start_time)?, millis(self.end_time)?);
        require(
            start_millis.zip(end_millis).is_none_or(|(start, end)| start < end),
            "StartTime must be before EndTime",
        )?;
        let bounds = match self.scalable_target_action {
            Some(given) => Some(bounds(given.min_capacity, given.max_capacity)?),
            None => None,
        };
        Ok(PutAction {
            name: self.action_name()?,
            expression: self.schedule.clone(),
            zone: self.timezone.clone(),
            start_millis,
            end_millis,
            bounds,
        })
    }

    fn filter(&self, listed: Listed, names: &Option<Vec<String>>) -> Result<Filter, Error> {
        let names = names.clone().unwrap_or_default();
        require(names.len() <= 50, "A request can name at most 50 objects")?;
        let limit = usize::try_from(self.max_results.unwrap_or(i32::MAX)).unwrap_or(0);
        require(limit > 0, "MaxResults must be at least 1")?;
        Ok(Filter {
            listed,
            namespace: required(&self.service_namespace, "serviceNamespace")?.clone(),
            resource_id: self.resource_id.clone().filter(|id| !id.is_empty()),
            dimension: self.scalable_dimension.clone(),
            names,
            limit,
            token: self.next_token.clone(),
        })
    }
}

pub(crate) fn from_json<T: DeserializeOwned>(body: &[u8]) -> Result<T, Error> {
    require(body.len() <= BODY_BYTES_MAX, "The request is too large")?;
    serde_json::from_slice(body)
        .map_err(|problem| Error::new(ErrorCode::SerializationException, problem.to_string()))
}

pub(crate) fn check_policy(name: &str, tracking: Tracking) -> Result<(), Error> {
    require(is_name(name), "PolicyName must have 1 to 256 printable characters")?;
    require(
        (10.0..=90.0).contains(&tracking.target_value),
        "For target tracking scaling, TargetValue must be between 10.0 and 90.0",
    )?;
    let cooldowns = [tracking.scale_in_cooldown, tracking.scale_out_cooldown];
    require(
        cooldowns.iter().flatten().all(|seconds| *seconds >= 0),
        "A cooldown cannot be negative",
    )
}

pub(crate) fn bounds(
    min: Option<i32>,
    max: Option<i32>,
) -> Result<(Option<u64>, Option<u64>), Error> {
    require(min.is_none_or(|units| units >= 1), "Minimum capacity cannot be less than 1")?;
    require(max.is_none_or(|units| units >= 1), "Maximum capacity cannot be less than 1")?;
    let widened = |units: i32| units.unsigned_abs().into();
    Ok((min.map(widened), max.map(widened)))
}

fn check_tags(added: &BTreeMap<String, String>, removed: &[String]) -> Result<(), Error> {
    require(added.len() + removed.len() <= 200, "A request can name at most 200 tags")?;
    for key in added.keys().chain(removed) {
        let length = key.chars().count();
        require((1..=128).contains(&length), "A tag key must have 1 to 128 characters")?;
        require(
            !key.to_ascii_lowercase().starts_with("aws:"),
            "Caller is an end user and not allowed to mutate system tags",
        )?;
    }
    require(
        added.values().all(|value| value.chars().count() <= 256),
        "A tag value can have at most 256 characters",
    )
}

fn is_name(name: &str) -> bool {
    (1..=256).contains(&name.chars().count()) && !name.contains(char::is_control)
}

fn millis(seconds: Option<f64>) -> Result<Option<u64>, Error> {
    let convert = |seconds: f64| {
        let time = Duration::try_from_secs_f64(seconds).ok().filter(|_| seconds <= SECONDS_MAX);
        time.and_then(|time| u64::try_from((time.as_micros() + 500) / 1_000).ok())
            .ok_or_else(|| Error::validation("A time must be between the years 1970 and 9999"))
    };
    seconds.map(convert).transpose()
}

fn required<'a, T>(member: &'a Option<T>, name: &str) -> Result<&'a T, Error> {
    member.as_ref().ok_or_else(|| {
        Error::validation(format!(
            "1 validation error detected: Value null at '{name}' failed to satisfy constraint: Member must not be null"
        ))
    })
}
