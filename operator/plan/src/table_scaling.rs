//! Compares the scalable targets of a table with `spec.autoScaling`.
//!
//! A target is the operator's if it has the policy [`POLICY`]. So ownership survives the loss of the object's status.

use super::table_changes::ServiceTable;
use crate::crd::{
    table::{ProvisionedThroughput, TableSpec},
    table_scaling::ScalingRange,
};

/// The name of the operator's target-tracking policies.
pub const POLICY: &str = "stator-operator";

/// One number that can be scaled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dimension {
    /// `None` for the table itself.
    pub index: Option<String>,
    /// Whether read or write capacity is scaled.
    pub capacity: Capacity,
}

/// One of the two provisioned capacities of a table or index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Capacity {
    /// Read capacity units.
    Read,
    /// Write capacity units.
    Write,
}

/// A registered scalable target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScalableTarget {
    /// The number that the target scales.
    pub dimension: Dimension,
    /// Minimum and maximum.
    pub bounds: (i32, i32),
    /// The target value of [`POLICY`], if it exists.
    pub own_percent: Option<i32>,
    /// Whether the target has a scaling policy besides [`POLICY`].
    pub has_other_policies: bool,
    /// Whether a scheduled action changes the target's bounds.
    pub has_scheduled_actions: bool,
}

/// One call of Application Auto Scaling.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScalingCall {
    /// RegisterScalableTarget: creates the target, or changes its bounds.
    Register {
        /// The lower bound, in capacity units.
        minimum: i32,
        /// The upper bound, in capacity units.
        maximum: i32,
    },
    /// PutScalingPolicy: creates or changes [`POLICY`].
    PutPolicy {
        /// The utilisation to aim for.
        percent: i32,
    },
    /// DeleteScalingPolicy: removes [`POLICY`] from a target that others use too.
    DeletePolicy,
    /// DeregisterScalableTarget: removes the target with its policies.
    Deregister,
}

/// A call of Application Auto Scaling, with the number that it applies to.
pub type ScalingChange = (Dimension, ScalingCall);

/// Sets each scaled number of `spec` to its live value, whoever registered the target.
pub fn preserve(spec: &mut TableSpec, table: &ServiceTable) {
    if table.billing_mode != "PROVISIONED" {
        return;
    }
    for ScalableTarget { dimension, .. } in &table.scalable_targets {
        let (wanted, live) = match &dimension.index {
            None => (spec.provisioned_throughput.as_mut(), Some(&table.provisioned_throughput)),
            Some(name) => {
                let mut wanted = spec.global_secondary_indexes.iter_mut().flatten();
                let wanted = wanted.find(|index| index.index_name == *name);
                let live = table.global_secondary_indexes.iter().find(|it| it.index_name == *name);
                (
                    wanted.and_then(|index| index.provisioned_throughput.as_mut()),
                    live.map(|index| &index.provisioned_throughput),
                )
            }
        };
        if let (Some(wanted), Some(live)) = (wanted, live) {
            copy_units(dimension.capacity, live, wanted);
        }
    }
}

/// Removes a target of the operator that the manifest no longer has. What others have added to it stays, and so does the target then.
pub fn next_removal(spec: &TableSpec, table: &ServiceTable) -> Option<ScalingChange> {
    let wanted = ranges(spec);
    let target = table.scalable_targets.iter().find(|target| {
        target.own_percent.is_some() && wanted.iter().all(|(it, _)| *it != target.dimension)
    })?;
    let is_shared = target.has_other_policies || target.has_scheduled_actions;
    let call = if is_shared { ScalingCall::DeletePolicy } else { ScalingCall::Deregister };
    Some((target.dimension.clone(), call))
}

/// The next call for the targets of the manifest. It skips those of others.
pub fn next_registration(spec: &TableSpec, table: &ServiceTable) -> Option<ScalingChange> {
    ranges(spec).into_iter().find_map(|(dimension, range)| {
        let ScalingRange { minimum, maximum, target_percent: percent } = range;
        let call = match find(table, &dimension) {
            Some(live) if is_foreign(live, range) => return None,
            // A scheduled action changes the bounds.
            Some(live) if live.bounds == (minimum, maximum) || live.has_scheduled_actions => {
                (live.own_percent != Some(percent)).then_some(ScalingCall::PutPolicy { percent })?
            }
            _ => ScalingCall::Register { minimum, maximum },
        };
        Some((dimension, call))
    })
}

/// Describes a target of the manifest that somebody else has registered.
pub fn conflict(spec: &TableSpec, table: &ServiceTable) -> Option<String> {
    let (dimension, _) = ranges(spec).into_iter().find(|(dimension, range)| {
        find(table, dimension).is_some_and(|live| is_foreign(live, *range))
    })?;
    let capacity = match dimension.capacity {
        Capacity::Read => "reads",
        Capacity::Write => "writes",
    };
    let of = dimension.index.map_or_else(|| "the table".to_owned(), |name| format!("index {name}"));
    Some(format!(
        "spec.autoScaling: somebody else scales the {capacity} of {of}; deregister that target, or remove it from the manifest"
    ))
}

/// The mistakes in `spec.autoScaling`, each with its field.
pub fn violations(spec: &TableSpec) -> Vec<String> {
    let mut found = Vec::new();
    let ranges = ranges(spec);
    if !ranges.is_empty() && spec.billing_mode.as_deref() == Some("PAY_PER_REQUEST") {
        found.push(
            "spec.autoScaling: must be absent when billingMode is PAY_PER_REQUEST".to_owned(),
        );
    }
    for (dimension, range) in ranges {
        if !(1..=range.maximum).contains(&range.minimum) {
            found.push("spec.autoScaling: minimum must be from 1 to maximum".to_owned());
        }
        if !(20..=90).contains(&range.target_percent) {
            found.push("spec.autoScaling: targetPercent must be 20 to 90".to_owned());
        }
        if let (Some(name), Some(indexes)) = (dimension.index, &spec.global_secondary_indexes)
            && indexes.iter().all(|index| index.index_name != name)
        {
            found.push(format!("spec.autoScaling: {name} is not in globalSecondaryIndexes"));
        }
    }
    found.dedup();
    found
}

/// A bare target with the manifest's bounds is the operator's own, between its two calls.
fn is_foreign(live: &ScalableTarget, range: ScalingRange) -> bool {
    let is_bare = !live.has_other_policies && !live.has_scheduled_actions;
    live.own_percent.is_none() && !(is_bare && live.bounds == (range.minimum, range.maximum))
}

fn find<'a>(table: &'a ServiceTable, dimension: &Dimension) -> Option<&'a ScalableTarget> {
    table.scalable_targets.iter().find(|target| target.dimension == *dimension)
}

fn ranges(spec: &TableSpec) -> Vec<(Dimension, ScalingRange)> {
    let Some(scaling) = &spec.auto_scaling else { return Vec::new() };
    let indexes = scaling.global_secondary_indexes.iter().flatten();
    let indexes = indexes.map(|index| (Some(&index.index_name), index.reads, index.writes));
    let mut all = Vec::new();
    for (index, reads, writes) in [(None, scaling.reads, scaling.writes)].into_iter().chain(indexes)
    {
        for (capacity, range) in [(Capacity::Read, reads), (Capacity::Write, writes)] {
            all.extend(range.map(|range| (Dimension { index: index.cloned(), capacity }, range)));
        }
    }
    all
}

fn copy_units(capacity: Capacity, from: &ProvisionedThroughput, to: &mut ProvisionedThroughput) {
    match capacity {
        Capacity::Read => to.read_capacity_units = from.read_capacity_units,
        Capacity::Write => to.write_capacity_units = from.write_capacity_units,
    }
}

#[cfg(test)]
mod tests;
