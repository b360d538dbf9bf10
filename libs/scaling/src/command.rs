//! The calls that change targets. The node that authorises a [`Command`] sends it to the leader of the meta group, as JSON.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::dimension::{NAMESPACE, uuid};
use crate::error::require;
use crate::schedule::Timing;
use crate::target::{
    ACTIONS_MAX, Action, FORMER_TARGETS_MAX, Policy, Progress, Suspended, TAGS_MAX, TARGETS_MAX,
    Tracking,
};
use crate::{Account, Capacity, Dimension, Error, ErrorCode, Resource, Target, TargetId, Targets};

/// A change of targets that takes effect as a whole or not at all.
#[derive(Debug, Serialize, Deserialize)]
pub struct Command(Change);

#[derive(Debug, Serialize, Deserialize)]
enum Change {
    /// In order, and all or none.
    Edit(Vec<(Dimension, Edit)>),
    Tag {
        arn: String,
        added: BTreeMap<String, String>,
        removed: Vec<String>,
    },
    Restore(Vec<Target>),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Edit {
    Register(Register),
    Deregister,
    /// Deregisters the target if there is one.
    Disable,
    PutPolicy(String, Tracking),
    /// Takes the place of a policy with any name. Without a name, it keeps that one's.
    ReplacePolicy(Option<String>, Tracking),
    DeletePolicy(String),
    PutAction(PutAction),
    DeleteAction(String),
}

/// A field that is `None` leaves the value of an existing target unchanged.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Register {
    pub(crate) min: Option<u64>,
    pub(crate) max: Option<u64>,
    pub(crate) suspend_in: Option<bool>,
    pub(crate) suspend_out: Option<bool>,
    pub(crate) suspend_scheduled: Option<bool>,
    pub(crate) tags: BTreeMap<String, String>,
}

/// An existing action keeps what is `None` here, except start and end.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct PutAction {
    pub(crate) name: String,
    pub(crate) expression: Option<String>,
    pub(crate) zone: Option<String>,
    pub(crate) start_millis: Option<u64>,
    pub(crate) end_millis: Option<u64>,
    pub(crate) bounds: Option<(Option<u64>, Option<u64>)>,
}

/// A resource as the catalog has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Provisioning {
    /// The table or index does not exist.
    Missing,
    /// The billing mode is `PAY_PER_REQUEST`, so there is no capacity to scale.
    OnDemand,
    /// Provisioned, but UpdateTable would refuse a change now.
    Busy,
    /// Provisioned with this capacity, which can be changed now.
    Ready(Capacity),
}

/// The state against which a [`Command`] is executed.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// The registered targets.
    pub targets: &'a Targets,
    /// Deregistered targets, which are kept for their activities.
    pub former: &'a Targets,
    /// Looks a table or index up in the catalog.
    pub provisioning: &'a dyn Fn(&Resource) -> Provisioning,
    /// The account and Region in the ARNs of the response.
    pub account: Account<'a>,
    /// The quota of a table. UpdateTable refuses more.
    pub units_max: u64,
    /// The current time, in milliseconds since 1970.
    pub now_millis: u64,
}

/// What a command changes, and its answer. The caller stores the changes.
#[derive(Debug)]
pub struct Outcome {
    /// `None` removes a target.
    pub changes: BTreeMap<TargetId, Option<Target>>,
    /// The changes of [`Context::former`]. `None` removes a former target.
    pub former: BTreeMap<TargetId, Option<Target>>,
    /// The JSON body for the client.
    pub response: Value,
}

impl Provisioning {
    /// Returns the provisioned capacity, but only if it can be changed now.
    pub fn capacity(self) -> Option<Capacity> {
        match self {
            Self::Ready(capacity) => Some(capacity),
            Self::Missing | Self::OnDemand | Self::Busy => None,
        }
    }
}

impl Command {
    /// Adds the targets of a table that is about to be restored. Nothing is added to a table that exists, and no target is replaced.
    pub fn restore(targets: Vec<Target>) -> Self {
        Self(Change::Restore(targets))
    }

    pub(crate) fn edit(dimension: Dimension, edit: Edit) -> Self {
        Self::edits(vec![(dimension, edit)])
    }

    pub(crate) fn edits(edits: Vec<(Dimension, Edit)>) -> Self {
        Self(Change::Edit(edits))
    }

    pub(crate) fn tag(arn: String, added: BTreeMap<String, String>, removed: Vec<String>) -> Self {
        Self(Change::Tag { arn, added, removed })
    }

    /// # Errors
    /// The caller's error. Nothing changes then.
    pub fn execute(self, context: Context<'_>) -> Result<Outcome, Error> {
        let (mut changes, mut response) = (BTreeMap::new(), json!({}));
        let stored = |id: TargetId| context.targets.get(&id).map(|target| Target::clone(target));
        match self.0 {
            Change::Edit(edits) => {
                for (dimension, edit) in edits {
                    let id = dimension.id();
                    let target = changes.entry(id).or_insert_with(|| stored(id));
                    response = edit.apply(&dimension, target, context)?;
                }
            }
            Change::Tag { arn, added, removed } => {
                let mut target = find_by_arn(context.targets, context.account, &arn)?.clone();
                target.tags.retain(|key, _| !removed.contains(key));
                target.add_tags(added)?;
                changes.insert(target.id(), Some(target));
            }
            Change::Restore(targets) => {
                for target in targets {
                    let table = Resource { index: None, ..target.dimension.resource.clone() };
                    if (context.provisioning)(&table) == Provisioning::Missing {
                        changes.insert(target.id(), stored(target.id()).or(Some(target)));
                    }
                }
            }
        }
        changes.retain(|id, target| target.as_ref() != context.targets.get(id).map(|held| &**held));
        let added = changes.keys().filter(|id| !context.targets.contains_key(id)).count();
        if added > 0 && context.targets.len() + added > TARGETS_MAX {
            let message = format!("There is a limit of {TARGETS_MAX} scalable targets");
            return Err(Error::new(ErrorCode::LimitExceededException, message));
        }
        let former = move_activities(&mut changes, context);
        Ok(Outcome { changes, former, response })
    }
}

/// A deregistered target leaves its activities, and gets them back when it is registered again. Returns the changes of former targets.
fn move_activities(
    changes: &mut BTreeMap<TargetId, Option<Target>>,
    context: Context<'_>,
) -> BTreeMap<TargetId, Option<Target>> {
    let mut former = BTreeMap::new();
    for (id, change) in changes {
        match (change, context.former.get(id)) {
            (Some(target), Some(held)) => {
                target.progress.activities.clone_from(&held.progress.activities);
                former.insert(*id, None);
            }
            (Some(_), None) => {}
            (None, _) => {
                let remains = context.targets.get(id).and_then(|held| held.remains());
                former.extend(remains.map(|remains| (*id, Some(remains))));
            }
        }
    }
    let added = former.values().flatten().count();
    let excess = (context.former.len() + added).saturating_sub(FORMER_TARGETS_MAX);
    let mut oldest: Vec<_> = context.former.iter().collect();
    oldest.sort_by_key(|(_, held)| held.progress.activities.last().map(|last| last.millis));
    former.extend(oldest.into_iter().take(excess).map(|(id, _)| (*id, None)));
    former
}

impl Edit {
    /// Returns the response.
    fn apply(
        self,
        dimension: &Dimension,
        slot: &mut Option<Target>,
        context: Context<'_>,
    ) -> Result<Value, Error> {
        let Context { account, now_millis, .. } = context;
        let unregistered = || not_found(format!("No scalable target registered for {dimension}"));
        match self {
            Self::Register(register) => {
                *slot = Some(register.apply(dimension, slot.take(), context)?);
                return Ok(json!({"ScalableTargetARN": account.target_arn(dimension.id())}));
            }
            Self::Deregister => {
                let missing = || not_found(format!("No scalable target found for {dimension}"));
                slot.take().ok_or_else(missing)?;
            }
            Self::Disable => *slot = None,
            Self::PutPolicy(name, tracking) => {
                let target = slot.as_mut().ok_or_else(unregistered)?;
                require(
                    target.policy.as_ref().is_none_or(|held| held.name == name),
                    "Only one TargetTrackingScaling policy for a given metric specification is allowed.",
                )?;
                let arn = account.policy_arn(dimension, &name);
                let alarms = account.alarms(dimension, &name, tracking);
                target.put_policy(name, tracking, now_millis);
                return Ok(json!({"PolicyARN": arn, "Alarms": alarms}));
            }
            Self::ReplacePolicy(name, tracking) => {
                let target = slot.as_mut().ok_or_else(unregistered)?;
                let name = name.or_else(|| Some(target.policy.as_ref()?.name.clone()));
                let default = || format!("{}:{}", dimension.kind.metric(), dimension.resource);
                target.put_policy(name.unwrap_or_else(default), tracking, now_millis);
            }
            Self::DeletePolicy(name) => {
                let policy = slot.as_mut().map(|target| &mut target.policy);
                policy.and_then(|policy| policy.take_if(|held| held.name == name)).ok_or_else(
                    || {
                        not_found(format!(
                            "No scaling policy found for {dimension}, policy name: {name}"
                        ))
                    },
                )?;
            }
            Self::PutAction(put) => {
                put.apply(slot.as_mut().ok_or_else(unregistered)?, context.units_max, now_millis)?
            }
            Self::DeleteAction(name) => {
                slot.as_mut().and_then(|target| target.actions.remove(&name)).ok_or_else(|| {
                    let id = uuid(dimension.id().0);
                    not_found(format!(
                        "No scheduled action found for service namespace: {NAMESPACE}, scalable target ID: {id}, \
                         scheduled action name: {name}"
                    ))
                })?;
            }
        }
        Ok(json!({}))
    }
}

impl Register {
    fn apply(
        self,
        dimension: &Dimension,
        held: Option<Target>,
        context: Context<'_>,
    ) -> Result<Target, Error> {
        let resource = &dimension.resource;
        let provisioning = (context.provisioning)(resource);
        let what = if resource.index.is_some() { "index" } else { "table" };
        require(
            provisioning != Provisioning::Missing,
            &format!("DynamoDB {what} does not exist: {resource}"),
        )?;
        require(
            provisioning != Provisioning::OnDemand,
            "Validation failed for scalable target. Reason: PAY_PER_REQUEST table mode is not scalable.",
        )?;
        require(
            held.is_none() || self.tags.is_empty(),
            "The scalable target that you tried to tag already exists. To update tags on an existing scalable target, use the \
             TagResource API.",
        )?;
        require(held.is_some() || self.min.is_some(), "Minimum capacity must be specified")?;
        require(held.is_some() || self.max.is_some(), "Maximum capacity must be specified")?;
        let mut target = held.unwrap_or_else(|| Target {
            dimension: dimension.clone(),
            created_millis: context.now_millis,
            min: 0,
            max: 0,
            suspended: Suspended::default(),
            tags: BTreeMap::new(),
            policy: None,
            actions: BTreeMap::new(),
            progress: Progress::default(),
        });
        if self.min.is_some() || self.max.is_some() {
            let (min, max) = (self.min.unwrap_or(target.min), self.max.unwrap_or(target.max));
            check_bounds(Some(min), Some(max), context.units_max)?;
            target.set_bounds(min, max);
        }
        target.suspended = Suspended {
            scale_in: self.suspend_in.unwrap_or(target.suspended.scale_in),
            scale_out: self.suspend_out.unwrap_or(target.suspended.scale_out),
            scheduled: self.suspend_scheduled.unwrap_or(target.suspended.scheduled),
        };
        target.add_tags(self.tags)?;
        Ok(target)
    }
}

impl PutAction {
    fn apply(self, target: &mut Target, units_max: u64, now_millis: u64) -> Result<(), Error> {
        let held = target.actions.get(&self.name);
        if held.is_none() && target.actions.len() >= ACTIONS_MAX {
            let message = format!("A scalable target can have {ACTIONS_MAX} scheduled actions");
            return Err(Error::new(ErrorCode::LimitExceededException, message));
        }
        let expression = self.expression.or_else(|| Some(held?.timing.expression.clone()));
        let timing = Timing {
            expression: expression.ok_or_else(|| Error::validation("Schedule must be set"))?,
            zone: self.zone.or_else(|| held?.timing.zone.clone()),
            start_millis: self.start_millis,
            end_millis: self.end_millis,
        };
        // Putting the same action again must not fire it again.
        let due_millis = match held.filter(|held| held.timing == timing) {
            Some(held) => held.due_millis,
            None => timing.first(now_millis)?,
        };
        let bounds = self.bounds.or_else(|| held.map(|held| (held.min, held.max)));
        let (min, max) = bounds.unwrap_or_default();
        require(
            min.is_some() || max.is_some(),
            "ScalableTargetAction must have MinCapacity or MaxCapacity",
        )?;
        check_bounds(min, max, units_max)?;
        let created_millis = held.map_or(now_millis, |held| held.created_millis);
        target.actions.insert(self.name, Action { created_millis, timing, min, max, due_millis });
        Ok(())
    }
}

impl Target {
    fn put_policy(&mut self, name: String, tracking: Tracking, now_millis: u64) {
        let created_millis = self.policy.as_ref().map_or(now_millis, |held| held.created_millis);
        self.policy = Some(Policy { name, created_millis, tracking });
    }

    fn add_tags(&mut self, tags: BTreeMap<String, String>) -> Result<(), Error> {
        self.tags.extend(tags);
        if self.tags.len() > TAGS_MAX {
            let message = format!("A scalable target can have {TAGS_MAX} tags");
            return Err(Error::new(ErrorCode::TooManyTagsException, message));
        }
        Ok(())
    }
}

pub(crate) fn check_bounds(
    min: Option<u64>,
    max: Option<u64>,
    units_max: u64,
) -> Result<(), Error> {
    require(
        min.zip(max).is_none_or(|(min, max)| min <= max),
        "Maximum capacity cannot be less than minimum capacity",
    )?;
    require(
        min.is_none_or(|min| min <= units_max),
        &format!("Minimum capacity cannot be more than the per table maximum of {units_max}"),
    )
}

pub(crate) fn find_by_arn<'t>(
    targets: &'t Targets,
    account: Account<'_>,
    arn: &str,
) -> Result<&'t Target, Error> {
    let target = account.target_in(arn).and_then(|id| targets.get(&id));
    target.map(|target| &**target).ok_or_else(|| {
        Error::new(ErrorCode::ResourceNotFoundException, "Scalable Target not found")
    })
}

fn not_found(message: String) -> Error {
    Error::new(ErrorCode::ObjectNotFoundException, message)
}
