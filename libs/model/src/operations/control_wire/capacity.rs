//! Throughput in its three forms: provisioned, upper limits, warm.

use serde::de::MapAccess;

use crate::error::{ApiError, ErrorCode};
use crate::json::read::{Member, Members};
use crate::operations::constraints::Constraints;
use crate::table::{OnDemandThroughput, ProvisionedThroughput, TableSettings, WarmThroughput};

/// Above this, throughput is refused as out of bounds.
const THROUGHPUT_BOUND: i64 = 1_000_000_000_000;

/// Provisioned throughput before it is checked.
#[derive(Default)]
pub(crate) struct ThroughputWire {
    read_capacity_units: Option<i64>,
    write_capacity_units: Option<i64>,
}

impl Members for ThroughputWire {
    const CLASS: &'static str = "ProvisionedThroughput";

    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match name {
            "ReadCapacityUnits" => self.read_capacity_units = value.long()?,
            "WriteCapacityUnits" => self.write_capacity_units = value.long()?,
            _ => value.ignore()?,
        }
        Ok(())
    }
}

impl ThroughputWire {
    /// Checks the model's constraints; `path` leads to the member.
    pub(crate) fn constrain(
        &self,
        path: &str,
        constraints: &mut Constraints,
    ) -> ProvisionedThroughput {
        for (member, value) in [
            ("writeCapacityUnits", self.write_capacity_units),
            ("readCapacityUnits", self.read_capacity_units),
        ] {
            let path = format!("{path}.{member}");
            constraints.require(&path, value.as_ref());
            constraints.range(&path, value, 1, i64::MAX);
        }
        ProvisionedThroughput {
            read_capacity_units: self.read_capacity_units.unwrap_or_default(),
            write_capacity_units: self.write_capacity_units.unwrap_or_default(),
        }
    }
}

/// Checks the bounds of the provisioned throughput of a table or an index.
pub(crate) fn check_bounds(
    throughput: Option<ProvisionedThroughput>,
    index_name: Option<&str>,
) -> Result<(), ApiError> {
    let Some(throughput) = throughput else {
        return Ok(());
    };
    for (name, value) in [
        ("ReadCapacityUnits", throughput.read_capacity_units),
        ("WriteCapacityUnits", throughput.write_capacity_units),
    ] {
        if value > THROUGHPUT_BOUND {
            let of_index =
                index_name.map(|index_name| format!(" for index {index_name}")).unwrap_or_default();
            return Err(ApiError::validation(format!(
                "Given value {value} for {name} is out of bounds{of_index}"
            )));
        }
    }
    Ok(())
}

/// Upper limits before they are checked.
#[derive(Default)]
pub(crate) struct OnDemandWire {
    max_read_request_units: Option<i64>,
    max_write_request_units: Option<i64>,
}

impl Members for OnDemandWire {
    const CLASS: &'static str = "OnDemandThroughput";

    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match name {
            "MaxReadRequestUnits" => self.max_read_request_units = value.long()?,
            "MaxWriteRequestUnits" => self.max_write_request_units = value.long()?,
            _ => value.ignore()?,
        }
        Ok(())
    }
}

impl OnDemandWire {
    /// The limits of the request, which [`check_limits`] checks. An empty structure asks for nothing.
    pub(crate) fn given(&self) -> Option<OnDemandThroughput> {
        let limits = OnDemandThroughput {
            max_read_request_units: self.max_read_request_units,
            max_write_request_units: self.max_write_request_units,
        };
        (limits != OnDemandThroughput::default()).then_some(limits)
    }
}

/// Checks the range of the upper limits of a table or an index. If `removable`, the value -1 is legal and removes a
/// limit.
pub(crate) fn check_limits(
    limits: Option<OnDemandThroughput>,
    removable: bool,
    index_name: Option<&str>,
) -> Result<(), ApiError> {
    let limits = limits.unwrap_or_default();
    for (member, value) in [
        ("MaxReadRequestUnits", limits.max_read_request_units),
        ("MaxWriteRequestUnits", limits.max_write_request_units),
    ] {
        // A table with the limit 0 would serve nothing.
        let legal = value.is_none_or(|value| value >= 1 || (removable && value == -1));
        if !legal {
            return Err(ApiError::invalid_parameter(format!(
                "Requested {member} for OnDemandThroughput for {} is outside of valid range",
                whose(index_name)
            )));
        }
    }
    Ok(())
}

fn whose(index_name: Option<&str>) -> String {
    match index_name {
        Some(index_name) => format!("index : {index_name}"),
        None => "table".to_owned(),
    }
}

/// The provisioned units, the on-demand limit and the warm units, for reads or for writes.
type Units = [Option<i64>; 3];

/// Returns the units of a table and of its global indexes, by index name and "Read" or "Write".
fn all_units(
    settings: &TableSettings,
) -> impl Iterator<Item = ((Option<&str>, &'static str), Units)> {
    let table = (
        None,
        settings.provisioned_throughput,
        settings.on_demand_throughput,
        settings.warm_throughput,
    );
    let indexes = settings.global_secondary_indexes.iter().map(|index| {
        (
            Some(index.index_name.as_str()),
            index.provisioned_throughput,
            index.on_demand_throughput,
            index.warm_throughput,
        )
    });
    std::iter::once(table).chain(indexes).flat_map(|(index_name, provisioned, limits, warm)| {
        let (limits, warm) = (limits.unwrap_or_default(), warm.unwrap_or_default());
        let (read, write) = provisioned
            .map(|units| (units.read_capacity_units, units.write_capacity_units))
            .unzip();
        [
            (
                (index_name, "Read"),
                [read, limits.max_read_request_units, warm.read_units_per_second],
            ),
            (
                (index_name, "Write"),
                [write, limits.max_write_request_units, warm.write_units_per_second],
            ),
        ]
    })
}

/// Refuses a table or an index with more than `units_max` read or write units. Units that it had `before` pass, because the quota
/// may have been lowered since.
///
/// # Errors
/// LimitExceededException.
pub fn check_quotas(
    settings: &TableSettings,
    before: Option<&TableSettings>,
    units_max: i64,
    region: &str,
) -> Result<(), ApiError> {
    for (key @ (index_name, kind), [provisioned, limit, warm]) in all_units(settings) {
        let earlier = before.into_iter().flat_map(all_units).filter(|(other, _)| *other == key);
        let allowed = earlier.flat_map(|(_, units)| units).flatten().fold(units_max, i64::max);
        let text = if let Some(units) = provisioned.filter(|units| *units > allowed) {
            too_many_provisioned(kind, units, units_max, index_name, region)
        } else if limit > Some(allowed) {
            let asked = format!("Max{kind}RequestUnits for OnDemandThroughput");
            too_many_asked(&asked, &whose(index_name), kind, region)
        } else if warm > Some(allowed) {
            let asked = format!("{kind}UnitsPerSecond for WarmThroughput");
            let whose =
                index_name.map_or_else(|| "table".to_owned(), |name| format!("index {name}"));
            too_many_asked(&asked, &whose, kind, region)
        } else {
            continue;
        };
        return Err(ApiError::new(ErrorCode::LimitExceededException, text));
    }
    Ok(())
}

fn too_many_provisioned(
    kind: &str,
    units: i64,
    units_max: i64,
    index_name: Option<&str>,
    region: &str,
) -> String {
    let (of_index, what) = match index_name {
        Some(name) => (format!(" for index {name}"), "index"),
        None => (String::new(), "table"),
    };
    format!(
        "The requested {kind}CapacityUnits{of_index}, {units}, is above the per {what} maximum for the \
         account in {region}. Per table maximum: {units_max}. Refer to the Amazon DynamoDB \
         Developer Guide for current limits and how to request higher limits."
    )
}

fn too_many_asked(asked: &str, whose: &str, kind: &str, region: &str) -> String {
    format!(
        "Subscriber limit exceeded: Requested {asked} for {whose} exceeds \
         TableMax{kind}CapacityUnits of the account in region {region}"
    )
}

/// Warm throughput before it is checked.
#[derive(Default)]
pub(crate) struct WarmWire {
    read_units_per_second: Option<i64>,
    write_units_per_second: Option<i64>,
}

impl Members for WarmWire {
    const CLASS: &'static str = "WarmThroughput";

    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        match name {
            "ReadUnitsPerSecond" => self.read_units_per_second = value.long()?,
            "WriteUnitsPerSecond" => self.write_units_per_second = value.long()?,
            _ => value.ignore()?,
        }
        Ok(())
    }
}

impl WarmWire {
    /// The units of the request. They need no constraint of their own, because they are compared with the units that
    /// the table serves: a value that is too small for the model is too small for the table as well.
    pub(crate) fn given(&self) -> WarmThroughput {
        WarmThroughput {
            read_units_per_second: self.read_units_per_second,
            write_units_per_second: self.write_units_per_second,
        }
    }
}
