//! RestoreTableToPointInTime: makes a new table with what another table held at a past time.

use super::{RestoreTableFromBackupResponse, TableOverrides};
use crate::error::ApiError;
use crate::json::write::{Object, write_double};
use crate::operations::constraints::given_table_name;
use crate::operations::continuous_backups::PointInTimeRecovery;
use crate::operations::job_errors::{
    invalid_request, outside_of_window, recovery_begins, recovery_is_off,
};
use crate::operations::member_rules::Given;
use crate::operations::name::Operation;
use crate::operations::resource_arn::TableArn;
use crate::wording;

/// A request to make a table as another one was at a past time.
#[derive(Clone, Debug, PartialEq)]
pub struct RestoreTableToPointInTimeRequest {
    /// Name or ARN of the table to restore.
    pub source_table: String,
    /// The name of the new table.
    pub target_table_name: String,
    /// The time: seconds since 1970; absent for the latest one that is possible.
    pub restore_date_time: Option<f64>,
    /// The settings in which the new table differs from the old one.
    pub overrides: TableOverrides,
}

/// The answer to RestoreTableToPointInTime.
pub type RestoreTableToPointInTimeResponse = RestoreTableFromBackupResponse;

impl RestoreTableToPointInTimeRequest {
    /// Reads a request and checks it whole.
    ///
    /// # Errors
    /// A SerializationException or ValidationException in the service's words.
    pub fn parse(body: &[u8]) -> Result<RestoreTableToPointInTimeRequest, ApiError> {
        let given = Given::parse(Operation::RestoreTableToPointInTime, body)?;
        let restore_date_time = given.fraction("RestoreDateTime");
        let is_latest = given.flag("UseLatestRestorableTime") == Some(true);
        if restore_date_time.is_some() && is_latest {
            return Err(invalid_request(
                "Both RestoreDateTime and UseLatestRestorableTime cannot be set for point-in-time \
                 restore request. Please specify either RestoreDateTime time or \
                 UseLatestRestorableTime",
            ));
        }
        if restore_date_time.is_none() && !is_latest {
            return Err(invalid_request(
                "Either one of RestoreDateTime or UseLatestRestorableTime must be specified, but \
                 not both",
            ));
        }
        Ok(RestoreTableToPointInTimeRequest {
            source_table: source_table(&given)?,
            target_table_name: given.required_text("TargetTableName"),
            restore_date_time,
            overrides: TableOverrides::of(&given)?,
        })
    }

    /// Decides the time to which the table returns: seconds since 1970. `recovery` is the period that
    /// DescribeContinuousBackups shows of the table named `source_table_name`.
    ///
    /// # Errors
    /// PointInTimeRecoveryUnavailableException, InvalidRestoreTimeException.
    pub fn restore_time(
        &self,
        source_table_name: &str,
        recovery: Option<PointInTimeRecovery>,
    ) -> Result<f64, ApiError> {
        let recovery = recovery.ok_or_else(|| recovery_is_off(source_table_name))?;
        let (Some(earliest), Some(latest)) = (recovery.earliest, recovery.latest) else {
            return Err(recovery_begins(source_table_name));
        };
        match self.restore_date_time {
            None => Ok(latest),
            Some(time) if (earliest..=latest).contains(&time) => Ok(time),
            Some(time) => Err(outside_of_window(time, earliest, latest, source_table_name)),
        }
    }

    /// Writes the request as a client sends it.
    pub fn to_json(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(256);
        let mut object = Object::begin(&mut out);
        let is_arn = self.source_table.starts_with("arn:");
        let source = if is_arn { "SourceTableArn" } else { "SourceTableName" };
        object.text(source, &self.source_table);
        object.text("TargetTableName", &self.target_table_name);
        match self.restore_date_time {
            Some(time) => write_double(time, object.member("RestoreDateTime")),
            None => object.optional_boolean("UseLatestRestorableTime", Some(true)),
        }
        self.overrides.write(&mut object);
        object.end();
        out
    }
}

/// The table to restore, which a request gives by its name or by its ARN.
fn source_table(given: &Given) -> Result<String, ApiError> {
    match (given.owned("SourceTableName"), given.owned("SourceTableArn")) {
        (Some(_), Some(_)) => Err(ApiError::invalid_parameter(
            "Must provide exactly one of: sourceTableArn, sourceTableName",
        )),
        (name, None) => given_table_name(name),
        (None, Some(arn)) if !arn.starts_with("arn:") => {
            Err(ApiError::validation(wording::NOT_AN_ARN.fill(&[("arn", &arn)])))
        }
        (None, Some(arn)) if TableArn::parse(&arn).is_none() => {
            Err(ApiError::invalid_parameter("sourceTableArn is not a valid ARN"))
        }
        (None, Some(arn)) => Ok(arn),
    }
}
