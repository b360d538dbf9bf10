//! The settings that follow from Region to Region: billing mode, write capacity, TTL and global indexes. Pure.
//!
//! The later change of each setting wins. Read capacity stays with its Region.

use stator_catalog::Table;
use stator_catalog::rows::global::{
    BILLING_SETTING, GlobalRow, INDEX_SETTING_PREFIX, OverridesRow, StampRow, TTL_SETTING,
};
use stator_catalog::rows::{CountersRow, TableRow, TtlRow};
use stator_model::error::ApiError;
use stator_model::operations::CreateTableRequest;
use stator_model::table::{
    AttributeDefinition, BillingMode, OnDemandThroughput, ProvisionedThroughput, SseSpecification,
    TableClass, TableSettings,
};
use stator_tables::describe::chosen_settings;
use stator_tables::plan::Planner;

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

/// Whether [`follow_settings`] has something to do now.
pub(super) fn is_behind(row: &TableRow, other: &ReplicaState) -> bool {
    row.global().is_some_and(|global| {
        newer_settings(row, global, other).next().is_some()
            || global.applied_overrides != global.member(&global.region).overrides
    })
}

/// Returns the settings whose last change in `other` beats the one here. Indexes come last, and only while the table is at rest.
fn newer_settings<'a>(
    row: &TableRow,
    global: &GlobalRow,
    other: &'a ReplicaState,
) -> impl Iterator<Item = (&'a String, &'a StampRow)> {
    let indexes = other
        .stamps
        .iter()
        .filter(|(name, _)| name.starts_with(INDEX_SETTING_PREFIX) && row.is_at_rest());
    let own = [BILLING_SETTING, TTL_SETTING]
        .into_iter()
        .filter_map(|name| other.stamps.get_key_value(name));
    own.chain(indexes).filter(|(name, stamp)| Some(*stamp) > global.stamps.get(*name))
}

/// Returns the table's row after one step towards the settings of `other`. A step changes one setting or index.
pub(super) fn follow_settings(
    planner: Planner<'_>,
    table: &Table,
    mut global: GlobalRow,
    other: &ReplicaState,
    counters: &mut CountersRow,
) -> Result<TableRow, ApiError> {
    let (mut row, mut settings, theirs) =
        (table.row.clone(), chosen_settings(table), parse(&other.definition)?);
    // A new index may fit only after another is gone.
    let stays = |name: &str| {
        theirs
            .global_secondary_indexes
            .iter()
            .any(|index| name.strip_prefix(INDEX_SETTING_PREFIX) == Some(&index.index_name))
    };
    let next = newer_settings(&row, &global, other).min_by_key(|(name, _)| stays(name));
    if let Some((name, stamp)) = next {
        let mut is_done = true;
        match name.strip_prefix(INDEX_SETTING_PREFIX) {
            Some(index) => is_done = follow_index(&mut settings, &theirs, index),
            None if name == TTL_SETTING => row.ttl = ttl_of(planner, other),
            None => {
                settings.billing_mode = theirs.billing_mode;
                settings.provisioned_throughput = with_write_units(
                    settings.provisioned_throughput,
                    theirs.provisioned_throughput,
                );
                settings.on_demand_throughput =
                    with_write_limit(settings.on_demand_throughput, theirs.on_demand_throughput);
            }
        }
        if is_done {
            global.stamps.insert(name.clone(), stamp.clone());
        }
    }
    apply_overrides(&mut global, &mut settings);
    fit_billing_mode(&mut settings, &theirs);
    define_attributes(&mut settings);
    // The indexes of two Regions may be too many together, or give one attribute two types.
    parse(&to_request(TableSettings { warm_throughput: None, ..settings.clone() }))?;
    row.extras.global = Some(Box::new(global));
    planner.take_all(&mut row, &settings, counters);
    Ok(row)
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
    let OverridesRow { read_units, read_limit, infrequent_access } =
        std::mem::replace(&mut global.applied_overrides, wanted);
    if wanted.read_units != read_units
        && let (Some(wanted), Some(units)) =
            (wanted.read_units, &mut settings.provisioned_throughput)
    {
        units.read_capacity_units = wanted;
    }
    if wanted.read_limit != read_limit && settings.billing_mode == BillingMode::PayPerRequest {
        let reads = OnDemandThroughput {
            max_read_request_units: wanted.read_limit,
            max_write_request_units: None,
        };
        settings.on_demand_throughput =
            with_write_limit(Some(reads), settings.on_demand_throughput);
    }
    if wanted.infrequent_access != infrequent_access {
        settings.table_class = if wanted.infrequent_access == Some(true) {
            TableClass::StandardInfrequentAccess
        } else {
            TableClass::Standard
        };
    }
}

/// Makes the index `name` match that of `theirs`. Returns false if it has only removed a different index of that name, so that
/// another step must add the new one.
fn follow_index(settings: &mut TableSettings, theirs: &TableSettings, name: &str) -> bool {
    let indexes = &mut settings.global_secondary_indexes;
    let wanted = theirs.global_secondary_indexes.iter().find(|index| index.index_name == name);
    match (indexes.iter_mut().find(|index| index.index_name == name), wanted) {
        (Some(held), Some(wanted))
            if held.key_schema == wanted.key_schema && held.projection == wanted.projection =>
        {
            held.provisioned_throughput =
                with_write_units(held.provisioned_throughput, wanted.provisioned_throughput);
            held.on_demand_throughput =
                with_write_limit(held.on_demand_throughput, wanted.on_demand_throughput);
        }
        (Some(_), _) => {
            indexes.retain(|index| index.index_name != name);
            return wanted.is_none();
        }
        (None, _) => indexes.extend(wanted.cloned()),
    }
    true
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
    settings.attribute_definitions.clear();
    for key in keys {
        let definition = AttributeDefinition {
            attribute_name: key.name.clone(),
            attribute_type: key.scalar_type,
        };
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
