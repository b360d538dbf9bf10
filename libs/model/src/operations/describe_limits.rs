//! DescribeLimits and DescribeEndpoints: the quotas of the account, and the address of the service.

use serde::Serialize;
use serde::de::MapAccess;

use crate::error::ApiError;
use crate::json::read::{Context, Member, Members, read_document};
use crate::limits;

/// Checks the body of a request that has no members.
///
/// # Errors
/// A SerializationException.
pub fn parse_no_members(body: &[u8]) -> Result<(), ApiError> {
    read_document(body, &Context::default(), &mut NoMembers)
}

struct NoMembers;

impl Members for NoMembers {
    fn member<'de, A: MapAccess<'de>>(
        &mut self,
        _name: &str,
        value: Member<'_, 'de, A>,
    ) -> Result<(), A::Error> {
        value.ignore()
    }
}

/// The quotas of the account.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeLimitsResponse {
    /// Most provisioned read units of all tables together.
    pub account_max_read_capacity_units: i64,
    /// Most provisioned write units of all tables together.
    pub account_max_write_capacity_units: i64,
    /// Most provisioned read units of one table.
    pub table_max_read_capacity_units: i64,
    /// Most provisioned write units of one table.
    pub table_max_write_capacity_units: i64,
}

impl DescribeLimitsResponse {
    /// Describes `quotas`. The response needs a number for an unlimited account too: DynamoDB's default, or that of two full tables.
    pub fn of(quotas: limits::Quotas) -> Self {
        let unlimited = limits::ACCOUNT_PROVISIONED_UNITS_MAX.max(2 * quotas.table_units);
        let account_units = quotas.account_units.unwrap_or(unlimited);
        Self {
            account_max_read_capacity_units: account_units,
            account_max_write_capacity_units: account_units,
            table_max_read_capacity_units: quotas.table_units,
            table_max_write_capacity_units: quotas.table_units,
        }
    }

    /// Writes the body of the answer.
    pub fn to_json(&self) -> Vec<u8> {
        // Numbers cannot fail to serialize.
        serde_json::to_vec(self).unwrap_or_default()
    }
}

/// For how many minutes a client may use the endpoint before it asks again: a day, as in the service.
const ENDPOINT_CACHE_MINUTES: u64 = 1_440;

/// The address of the service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribeEndpointsResponse {
    /// The host, with the port unless it is the default.
    pub address: String,
}

impl DescribeEndpointsResponse {
    /// Writes the body of the answer.
    pub fn to_json(&self) -> Vec<u8> {
        #[derive(Serialize)]
        #[serde(rename_all = "PascalCase")]
        struct Endpoint<'a> {
            address: &'a str,
            cache_period_in_minutes: u64,
        }
        #[derive(Serialize)]
        #[serde(rename_all = "PascalCase")]
        struct Body<'a> {
            endpoints: [Endpoint<'a>; 1],
        }
        let body = Body {
            endpoints: [Endpoint {
                address: &self.address,
                cache_period_in_minutes: ENDPOINT_CACHE_MINUTES,
            }],
        };
        // Strings and numbers cannot fail to serialize.
        serde_json::to_vec(&body).unwrap_or_default()
    }
}
