//! A request before and after authorisation.
//!
//! A handler receives a [`Gate`], which hides the cluster. Only a successful permission check yields the [`Call`], which has it.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use stator_kit::access::Principal;
use stator_kit::memory::Reservation;
use stator_model::error::{ApiError, ErrorCode};
use stator_model::operations::{Authorized, NeedsPermission};
use tokio::time::Instant;

use crate::cluster::catalog::table::table_arn;
use crate::cluster::message::ControlOperation;
use crate::cluster::{Database, REQUEST_TIMEOUT};

/// An authenticated request that is not authorised yet. It shows nothing of the catalog or of any table.
pub(super) struct Gate<'a>(Call<'a>);

/// A request that has passed at least one permission check.
#[derive(Clone)]
pub(super) struct Call<'a> {
    pub(super) database: &'a Arc<Database>,
    pub(super) principal: &'a Principal,
    /// Private, so that no other module can construct a `Call`.
    body: &'a Bytes,
    /// When the server gives up.
    pub(super) deadline: Instant,
    /// The host that the caller has named.
    pub(super) host: Option<&'a str>,
    pub(super) memory: &'a Reservation,
}

impl<'a> Gate<'a> {
    /// Starts the request's timeout.
    pub(super) fn new(
        database: &'a Arc<Database>,
        principal: &'a Principal,
        body: &'a Bytes,
        host: Option<&'a str>,
        memory: &'a Reservation,
    ) -> Self {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        Self(Call { database, principal, body, deadline, host, memory })
    }

    pub(super) fn body(&self) -> &'a Bytes {
        self.0.body
    }

    pub(super) fn memory(&self) -> &'a Reservation {
        self.0.memory
    }

    pub(super) fn region(&self) -> &str {
        self.0.database.cluster.region()
    }

    pub(super) fn account_id(&self) -> &str {
        self.0.database.cluster.account_id()
    }

    pub(super) fn cluster_id(&self) -> u128 {
        self.0.database.cluster.identity().founding.cluster_id
    }

    pub(super) fn now_millis(&self) -> u64 {
        self.0.database.cluster.now_millis()
    }

    /// See [`Call::table_name`].
    pub(super) fn table_name<'n>(&self, given: &'n str) -> Result<&'n str, ApiError> {
        self.0.table_name(given)
    }

    /// `resource` is an ARN, or `*`.
    ///
    /// # Errors
    /// AccessDeniedException.
    pub(super) fn authorize<R: fmt::Display + ?Sized>(
        &self,
        action: &str,
        resource: &R,
    ) -> Result<Call<'a>, ApiError> {
        stator_kit::access::authorize(self.0.principal, action, resource).map_err(|denied| {
            ApiError::new(ErrorCode::AccessDeniedException, denied.to_string())
        })?;
        Ok(self.0.clone())
    }

    /// # Errors
    /// AccessDeniedException.
    pub(super) fn authorize_table(&self, action: &str, name: &str) -> Result<Call<'a>, ApiError> {
        stator_kit::trace::record_table(name);
        self.authorize(action, &TableResource { gate: self, name })
    }

    /// Checks every permission that a parsed request on items needs.
    ///
    /// # Errors
    /// AccessDeniedException, or ResourceNotFoundException for the ARN of a table in another account or Region.
    pub(super) fn authorize_items<R: NeedsPermission>(
        &self,
        request: R,
    ) -> Result<(Call<'a>, Authorized<R>), ApiError> {
        let mut call = None;
        let request = Authorized::new(request, |(action, given)| {
            call = Some(self.authorize_table(action, self.table_name(given)?)?);
            Ok(())
        })?;
        Ok((call.ok_or_else(nothing_to_authorize)?, request))
    }

    /// Authorises and validates each part of a request before the next part.
    ///
    /// # Errors
    /// The first error of [`Self::authorize_items`] or of `validate`.
    pub(super) fn authorize_each<R: NeedsPermission, T>(
        &self,
        parts: impl IntoIterator<Item = R>,
        validate: impl Fn(Authorized<R>) -> Result<T, ApiError>,
    ) -> Result<(Call<'a>, Vec<T>), ApiError> {
        let parts = parts.into_iter();
        let mut validated = Vec::with_capacity(parts.size_hint().0);
        let mut last = None;
        for part in parts {
            let (call, part) = self.authorize_items(part)?;
            validated.push(validate(part)?);
            last = Some(call);
        }
        Ok((last.ok_or_else(nothing_to_authorize)?, validated))
    }
}

/// An empty set of permissions proves nothing. The parsers refuse empty batches and transactions first.
fn nothing_to_authorize() -> ApiError {
    ApiError::internal("the request names no table to authorise")
}

impl Call<'_> {
    /// Runs the operation on the leader of the catalog.
    pub(super) async fn control(&self, operation: ControlOperation) -> Result<Bytes, ApiError> {
        self.database.cluster.control(operation, self.body.clone(), self.deadline).await
    }

    /// The table's name in a `TableName` member, which may be a whole ARN.
    ///
    /// # Errors
    /// ResourceNotFoundException for an ARN of another account or Region.
    pub(super) fn table_name<'n>(&self, given: &'n str) -> Result<&'n str, ApiError> {
        let Some(rest) = given.strip_prefix("arn:") else {
            return Ok(given);
        };
        let ours = rest
            .strip_prefix("aws:dynamodb:")
            .and_then(|rest| rest.strip_prefix(self.database.cluster.region()))
            .and_then(|rest| rest.strip_prefix(':'))
            .and_then(|rest| rest.strip_prefix(self.database.cluster.account_id()))
            .and_then(|rest| rest.strip_prefix(":table/"));
        ours.ok_or_else(ApiError::not_found)
    }
}

/// The ARN of a table. The text is only made when an error shows it.
struct TableResource<'a> {
    gate: &'a Gate<'a>,
    name: &'a str,
}

impl fmt::Display for TableResource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&table_arn(self.gate.region(), self.gate.account_id(), self.name))
    }
}
