//! The settings that follow from Region to Region: billing mode, write capacity, TTL and global indexes. Pure.
//!
//! The later change of each setting wins. An index's existence and its write capacity are two settings. Read capacity stays with its
//! Region.

use std::collections::{BTreeMap, BTreeSet};

use stator_catalog::CatalogState;
use stator_catalog::Table;
use stator_catalog::rows::global::{
    BILLING_SETTING, GlobalRow, INDEX_CAPACITY_PREFIX, INDEX_SETTING_PREFIX, OverridesRow,
    StampRow, TTL_SETTING,
};
use stator_catalog::rows::{CountersRow, TableRow, TtlRow};
use stator_model::error::ApiError;
use stator_model::operations::CreateTableRequest;
use stator_model::table::VectorIndex;
use stator_model::table::{
    AttributeDefinition, GlobalSecondaryIndex, OnDemandThroughput, ProvisionedThroughput,
    SseSpecification, TableClass, TableSettings,
};
use stator_tables::describe::chosen_settings;
use stator_tables::plan::Planner;
use stator_tables::plan::check_vector_level;

use super::protocol::ReplicaState;

/// Returns the table as the JSON of a CreateTable request for a new replica.
pub(super) fn definition(table: &Table) -> String {
    to_request(TableSettings {
        deletion_protection_enabled: false,
        // Keys stay in their Region. The replica asks for its managed key, which an unencrypted cluster refuses.
        sse_specification: table
            .row
            .settings
            .sse
            .as_ref()
            .map(|_| SseSpecification { enabled: true, kms_master_key_id: None }),
        warm_throughput: None,
        ..chosen_settings(table)
    })
}

fn to_request(mut settings: TableSettings) -> String {
    define_attributes(&mut settings);
    for index in &mut settings.global_secondary_indexes {
        index.warm_throughput = None;
    }
    String::from_utf8_lossy(&CreateTableRequest::from(settings).to_json()).into_owned()
}

/// Parses the settings of another replica, as [`definition`] has written them.
pub(super) fn parse(definition: &str) -> Result<TableSettings, ApiError> {
    Ok(CreateTableRequest::parse(definition.as_bytes())?.settings)
}

/// Returns the attribute by which the table's items expire. `None` while TTL is off.
pub(super) fn ttl_attribute(row: &TableRow) -> Option<String> {
    row.ttl.as_ref().filter(|ttl| ttl.enabled).map(|ttl| ttl.attribute.clone())
}

/// Describes each shared setting in which two replicas differ, with its value in both Regions.
pub(super) fn differences(own: &ReplicaState, other: &ReplicaState) -> Vec<String> {
    let (here, there) = (shared_values(own), shared_values(other));
    let names = BTreeSet::from_iter(here.keys().chain(there.keys()));
    let differing = names.into_iter().filter(|name| here.get(*name) != there.get(*name));
    let describe = |name| {
        let [here, there] =
            [&here, &there].map(|values| values.get(name).map_or("absent", String::as_str));
        format!("{name} is {here} in {} and {there} in {}", own.region, other.region)
    };
    differing.map(describe).collect()
}

/// Returns the shared settings of a replica, each with a name and a value for people.
fn shared_values(state: &ReplicaState) -> BTreeMap<String, String> {
    let writes = |units: Option<ProvisionedThroughput>, limits: Option<OnDemandThroughput>| match (
        units,
        limits.and_then(|limits| limits.max_write_request_units),
    ) {
        (Some(units), _) => format!("provisioned with {} write units", units.write_capacity_units),
        (None, Some(limit)) => format!("on-demand with at most {limit} write units"),
        (None, None) => "on-demand".to_owned(),
    };
    let ttl = state
        .ttl_attribute
        .as_ref()
        .map_or_else(|| "off".to_owned(), |name| format!("on `{name}`"));
    let mut values = BTreeMap::from([("TTL".to_owned(), ttl)]);
    let Ok(settings) = parse(&state.definition) else { return values };
    values.insert(
        "capacity".to_owned(),
        writes(settings.provisioned_throughput, settings.on_demand_throughput),
    );
    for index in &settings.global_secondary_indexes {
        let [partition, sort] = [&index.key_schema.partition_keys, &index.key_schema.sort_keys]
            .map(|keys| {
                Vec::from_iter(keys.iter().map(|key| format!("{}:{:?}", key.name, key.scalar_type)))
                    .join(", ")
            });
        let capacity = writes(index.provisioned_throughput, index.on_demand_throughput);
        let projection = index.projection.described();
        let value = format!(
            "(partition key [{partition}], sort key [{sort}], projection {projection:?}, {capacity})"
        );
        values.insert(format!("index {}", index.index_name), value);
    }
    for index in &settings.vector_indexes {
        let value = serde_json::to_string(&index.normalized()).unwrap_or_default();
        values.insert(format!("index {}", index.index_name), value);
    }
    values
}

/// Whether [`follow_settings`] has something to do now.
pub(super) fn is_behind(row: &TableRow, other: &ReplicaState) -> bool {
    row.global().is_some_and(|global| {
        !newer_settings(row, global, other).is_empty()
            || global.applied_overrides != global.member(&global.region).overrides
            || global.extras.applied_index_overrides != wanted_index_overrides(global)
    })
}

/// Returns the settings in which this replica must follow `other`, each with its next stamp. Indexes count only while the table is at
/// rest.
///
/// A setting without a stamp follows even if `other` never had it. So a rejoining replica drops its own indexes and TTL.
fn newer_settings(
    row: &TableRow,
    global: &GlobalRow,
    other: &ReplicaState,
) -> Vec<(String, StampRow)> {
    let unstamped = row
        .shared_setting_names()
        .into_iter()
        .filter(|name| !name.starts_with(INDEX_CAPACITY_PREFIX));
    let unstamped = unstamped
        .filter(|name| !global.stamps.contains_key(name) && !other.stamps.contains_key(name));
    let unstamped =
        unstamped.map(|name| (name, StampRow { millis: 0, region: other.region.clone() }));
    let newer = other.stamps.iter().filter(|(name, stamp)| Some(*stamp) > global.stamps.get(*name));
    let is_due = |(name, _): &(String, StampRow)| match name.strip_prefix(INDEX_CAPACITY_PREFIX) {
        // Otherwise the two may mean different indexes of one name.
        Some(index) => {
            let existence = format!("{INDEX_SETTING_PREFIX}{index}");
            row.is_at_rest() && global.stamps.get(&existence) == other.stamps.get(&existence)
        }
        None if name.starts_with(INDEX_SETTING_PREFIX) => row.is_at_rest(),
        None => name == BILLING_SETTING || name == TTL_SETTING,
    };
    newer
        .map(|(name, stamp)| (name.clone(), stamp.clone()))
        .chain(unstamped)
        .filter(is_due)
        .collect()
}

/// Returns the table's row after one step towards the settings of `other`. A step changes one setting or index.
///
/// Skips a setting that cannot be applied, and returns its error only if no other step is possible.
pub(super) fn follow_settings(
    planner: Planner<'_>,
    state: &CatalogState,
    table: &Table,
    global: &GlobalRow,
    other: &ReplicaState,
    counters: &mut CountersRow,
) -> Result<TableRow, ApiError> {
    let theirs = parse(&other.definition)?;
    let mut newer = newer_settings(&table.row, global, other);
    // A new index may fit only after another is gone.
    newer.sort_by_key(|(name, _)| {
        name.strip_prefix(INDEX_SETTING_PREFIX)
            .map(|index| theirs.index_names().any(|name| name == index))
    });
    let step = |setting: Option<&(String, StampRow)>| {
        let (mut row, mut settings, mut global) =
            (table.row.clone(), chosen_settings(table), global.clone());
        match setting {
            Some((name, stamp)) if name == TTL_SETTING => {
                row.ttl = ttl_of(planner, other);
                global.stamps.insert(name.clone(), stamp.clone());
            }
            Some((name, stamp)) => {
                follow_setting(&mut settings, &mut global.stamps, (name, stamp), &theirs, other)
            }
            None => {}
        }
        apply_overrides(&mut global, &mut settings);
        fit_billing_mode(&mut settings, &theirs);
        define_attributes(&mut settings);
        check_vector_level(&settings, state)?;
        // The indexes of two Regions may be too many together, or give one attribute two types.
        parse(&to_request(TableSettings { warm_throughput: None, ..settings.clone() })).map_err(
            |error| {
                let name = setting.map_or("an override", |(name, _)| name);
                ApiError::validation(format!("{name}: {}", error.message.unwrap_or_default()))
            },
        )?;
        row.extras.global = Some(Box::new(global));
        Ok::<_, ApiError>((row, settings))
    };
    let first = || step(newer.first());
    let (mut row, settings) =
        newer.iter().find_map(|setting| step(Some(setting)).ok()).map_or_else(first, Ok)?;
    planner.take_all(&mut row, &settings, counters);
    Ok(row)
}

/// Takes one setting other than TTL from `theirs`, the settings of `other`, and stamps it once it is complete.
fn follow_setting(
    settings: &mut TableSettings,
    stamps: &mut BTreeMap<String, StampRow>,
    (name, stamp): (&str, &StampRow),
    theirs: &TableSettings,
    other: &ReplicaState,
) {
    if let Some(index) = name.strip_prefix(INDEX_SETTING_PREFIX) {
        let capacity = format!("{INDEX_CAPACITY_PREFIX}{index}");
        if !follow_vector_index(settings, theirs, index) {
            return;
        }
        let wanted = index_named(theirs, index);
        let is_same = |held: &GlobalSecondaryIndex| {
            wanted.is_some_and(|wanted| {
                held.key_schema == wanted.key_schema
                    && held.projection.described() == wanted.projection.described()
            })
        };
        match index_named(settings, index).map(is_same) {
            // Release 0.3 has one stamp for both settings of an index.
            Some(true) if Some(stamp) > stamps.get(&capacity) => {
                follow_capacity(settings, theirs, index)
            }
            Some(true) => {}
            Some(false) => {
                settings.global_secondary_indexes.retain(|held| held.index_name != index);
                if theirs.index_names().any(|name| name == index) {
                    // The next step adds the other index of this name.
                    return;
                }
            }
            None => {
                settings.global_secondary_indexes.extend(wanted.cloned());
                stamps.remove(&capacity);
                stamps.extend(other.stamps.get(&capacity).map(|stamp| (capacity, stamp.clone())));
            }
        }
    } else if let Some(index) = name.strip_prefix(INDEX_CAPACITY_PREFIX) {
        follow_capacity(settings, theirs, index);
    } else {
        settings.billing_mode = theirs.billing_mode;
        settings.provisioned_throughput =
            with_write_units(settings.provisioned_throughput, theirs.provisioned_throughput);
        settings.on_demand_throughput =
            with_write_limit(settings.on_demand_throughput, theirs.on_demand_throughput);
    }
    stamps.insert(name.to_owned(), stamp.clone());
}

/// Adds or deletes the vector index `name`. Returns `false` if a later step has to add another index of this name.
fn follow_vector_index(settings: &mut TableSettings, theirs: &TableSettings, name: &str) -> bool {
    let find = |settings: &TableSettings| {
        settings.vector_indexes.iter().find(|index| index.index_name == name).cloned()
    };
    match (find(settings), find(theirs)) {
        (Some(held), Some(wanted)) if held.normalized() == wanted.normalized() => {}
        (Some(_), _) => {
            settings.vector_indexes.retain(|index| index.index_name != name);
            return theirs.index_names().all(|other| other != name);
        }
        (None, Some(wanted)) if index_named(settings, name).is_none() => {
            settings.attribute_definitions.extend_from_slice(&theirs.attribute_definitions);
            settings.vector_indexes.push(wanted);
        }
        (None, _) => {}
    }
    true
}

fn index_named<'a>(settings: &'a TableSettings, name: &str) -> Option<&'a GlobalSecondaryIndex> {
    settings.global_secondary_indexes.iter().find(|index| index.index_name == name)
}

/// Gives the index `name` the write capacity that it has in `theirs`, if both have it.
fn follow_capacity(settings: &mut TableSettings, theirs: &TableSettings, name: &str) {
    let held = settings.global_secondary_indexes.iter_mut().find(|index| index.index_name == name);
    if let Some((held, wanted)) = held.zip(index_named(theirs, name)) {
        held.provisioned_throughput =
            with_write_units(held.provisioned_throughput, wanted.provisioned_throughput);
        held.on_demand_throughput =
            with_write_limit(held.on_demand_throughput, wanted.on_demand_throughput);
    }
}

/// Returns the TTL setting of `other` as a row of this catalog, or `None` if TTL is off there.
pub(super) fn ttl_of(planner: Planner<'_>, other: &ReplicaState) -> Option<TtlRow> {
    other.ttl_attribute.clone().map(|attribute| TtlRow {
        attribute,
        enabled: true,
        changed_millis: planner.now_millis,
    })
}

/// Applies what `ReplicaUpdates` has changed for this Region since the last call.
pub(super) fn apply_overrides(global: &mut GlobalRow, settings: &mut TableSettings) {
    let wanted = global.member(&global.region).overrides;
    let applied = std::mem::replace(&mut global.applied_overrides, wanted);
    override_reads(
        wanted,
        applied,
        &mut settings.provisioned_throughput,
        &mut settings.on_demand_throughput,
    );
    let of_indexes = wanted_index_overrides(global);
    let applied_to_indexes =
        std::mem::replace(&mut global.extras.applied_index_overrides, of_indexes.clone());
    for index in &mut settings.global_secondary_indexes {
        let [wanted, applied] = [&of_indexes, &applied_to_indexes]
            .map(|all| all.get(&index.index_name).copied().unwrap_or_default());
        override_reads(
            wanted,
            applied,
            &mut index.provisioned_throughput,
            &mut index.on_demand_throughput,
        );
    }
    if wanted.infrequent_access != applied.infrequent_access {
        settings.table_class = if wanted.infrequent_access == Some(true) {
            TableClass::StandardInfrequentAccess
        } else {
            TableClass::Standard
        };
    }
}

/// Returns the overrides for the indexes of this Region, by their names.
fn wanted_index_overrides(global: &GlobalRow) -> BTreeMap<String, OverridesRow> {
    global
        .extras
        .index_overrides
        .get(&global.region)
        .map(|row| row.by_index.clone())
        .unwrap_or_default()
}

/// Sets the read capacity of a table or an index where `wanted` differs from what was `applied` before.
fn override_reads(
    wanted: OverridesRow,
    applied: OverridesRow,
    units: &mut Option<ProvisionedThroughput>,
    limits: &mut Option<OnDemandThroughput>,
) {
    match units {
        Some(units) if wanted.read_units != applied.read_units => {
            units.read_capacity_units = wanted.read_units.unwrap_or(units.read_capacity_units);
        }
        None if wanted.read_limit != applied.read_limit => {
            let reads = OnDemandThroughput {
                max_read_request_units: wanted.read_limit,
                max_write_request_units: None,
            };
            *limits = with_write_limit(Some(reads), *limits);
        }
        _ => {}
    }
}

/// Makes the capacity of the table and its indexes fit the billing mode. The mode and an index may have been changed in different
/// Regions.
fn fit_billing_mode(settings: &mut TableSettings, theirs: &TableSettings) {
    let of_table = settings.provisioned_throughput;
    settings.on_demand_throughput = settings.on_demand_throughput.filter(|_| of_table.is_none());
    for index in &mut settings.global_secondary_indexes {
        let same = theirs
            .global_secondary_indexes
            .iter()
            .find(|other| other.index_name == index.index_name);
        let units = index.provisioned_throughput.or_else(|| same?.provisioned_throughput);
        index.provisioned_throughput = of_table.map(|of_table| units.unwrap_or(of_table));
        index.on_demand_throughput = index.on_demand_throughput.filter(|_| of_table.is_none());
    }
}

/// Makes the attribute definitions those of all keys.
fn define_attributes(settings: &mut TableSettings) {
    let local = settings.local_secondary_indexes.iter().map(|index| &index.key_schema);
    let indexes =
        local.chain(settings.global_secondary_indexes.iter().map(|index| &index.key_schema));
    let keys = settings
        .key_schema
        .attributes()
        .chain(indexes.flat_map(|schema| schema.partition_keys.iter().chain(&schema.sort_keys)));
    let mut searched = std::mem::take(&mut settings.attribute_definitions);
    searched.retain(|defined| {
        settings
            .vector_indexes
            .iter()
            .flat_map(VectorIndex::search_attributes)
            .any(|name| name == defined.attribute_name)
    });
    let keys = keys.map(|key| AttributeDefinition {
        attribute_name: key.name.clone(),
        attribute_type: key.scalar_type,
    });
    for definition in keys.chain(searched) {
        if !settings.attribute_definitions.contains(&definition) {
            settings.attribute_definitions.push(definition);
        }
    }
}

/// Returns the write capacity of `theirs` with the read capacity of `own`, if that has one. `None` if `theirs` is not provisioned.
fn with_write_units(
    own: Option<ProvisionedThroughput>,
    theirs: Option<ProvisionedThroughput>,
) -> Option<ProvisionedThroughput> {
    theirs.map(|theirs| ProvisionedThroughput {
        write_capacity_units: theirs.write_capacity_units,
        ..own.unwrap_or(theirs)
    })
}

/// Returns the write limit of `theirs` with the read limit of `own`. `None` if neither limit is set.
fn with_write_limit(
    own: Option<OnDemandThroughput>,
    theirs: Option<OnDemandThroughput>,
) -> Option<OnDemandThroughput> {
    let limits = OnDemandThroughput {
        max_write_request_units: theirs.unwrap_or_default().max_write_request_units,
        ..own.unwrap_or_default()
    };
    (limits != OnDemandThroughput::default()).then_some(limits)
}
