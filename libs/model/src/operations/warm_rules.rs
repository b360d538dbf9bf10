//! Rules of warm throughput that CreateTable and UpdateTable share.

use crate::error::ApiError;
use crate::table::{BillingMode, ProvisionedThroughput, WarmThroughput, warm_units};

/// The service's name for the units that a new on-demand table serves, with a page of its guide.
const INITIAL_THROUGHPUT: &str = "initial throughput for OnDemand. See: https://docs.aws.amazon.com/\
    amazondynamodb/latest/developerguide/on-demand-capacity-mode.html#\
    on-demand-capacity-mode-initial";

/// A table or a global index, with its provisioned units, if it has or had any.
#[derive(Clone, Copy)]
pub(crate) struct Owner<'a> {
    pub(crate) index_name: Option<&'a str>,
    pub(crate) billing_mode: BillingMode,
    pub(crate) provisioned: Option<ProvisionedThroughput>,
}

impl Owner<'_> {
    /// Refuses warm throughput of a new table or index that is below what it serves anyway.
    pub(crate) fn check_new(self, asked: Option<WarmThroughput>) -> Result<(), ApiError> {
        let Some(member) = self.too_low(None, asked.unwrap_or_default()) else {
            return Ok(());
        };
        let least = match self.billing_mode {
            BillingMode::PayPerRequest => INITIAL_THROUGHPUT,
            BillingMode::Provisioned => match member {
                READ => "ReadCapacityUnits of ProvisionedThroughput",
                _ => "WriteCapacityUnits of ProvisionedThroughput",
            },
        };
        Err(self.lower_than(member, least))
    }

    /// Refuses warm throughput that is below the current one, `held`: it can be raised and never lowered.
    pub(crate) fn check_raised(
        self,
        held: Option<WarmThroughput>,
        asked: WarmThroughput,
    ) -> Result<(), ApiError> {
        self.too_low(held, asked).map_or(Ok(()), |member| {
            Err(self.lower_than(
                member,
                "current WarmThroughput, decreasing WarmThroughput is not supported",
            ))
        })
    }

    /// The warm throughput that keeps a table or index at the units that `held` served before its capacity changed.
    /// Units that follow from the new capacity are left out.
    pub(crate) fn keep(
        self,
        asked: Option<WarmThroughput>,
        (held, held_asked): (Self, Option<WarmThroughput>),
    ) -> Option<WarmThroughput> {
        let before = held.serves(held_asked);
        let now = self.serves(asked);
        let kept = (before.0.max(now.0), before.1.max(now.1));
        (kept != self.serves(None)).then_some(WarmThroughput {
            read_units_per_second: Some(kept.0),
            write_units_per_second: Some(kept.1),
        })
    }

    /// The read and write units that are served without a warm-up.
    fn serves(self, asked: Option<WarmThroughput>) -> (i64, i64) {
        warm_units(self.billing_mode, self.provisioned, asked)
    }

    /// The first member that is below the current units.
    fn too_low(self, held: Option<WarmThroughput>, asked: WarmThroughput) -> Option<&'static str> {
        let (read, write) = self.serves(held);
        [(READ, asked.read_units_per_second, read), (WRITE, asked.write_units_per_second, write)]
            .into_iter()
            .find(|(_, asked, least)| asked.is_some_and(|asked| asked < *least))
            .map(|(member, ..)| member)
    }

    fn lower_than(self, member: &str, least: &str) -> ApiError {
        let whose =
            self.index_name.map_or_else(|| "table".to_owned(), |name| format!("index {name}"));
        ApiError::invalid_parameter(format!(
            "Requested {member} for WarmThroughput for {whose} is lower than {least}"
        ))
    }
}

const READ: &str = "ReadUnitsPerSecond";
const WRITE: &str = "WriteUnitsPerSecond";
