//! A request before and after authorisation.
//!
//! A handler receives a [`Gate`], which hides the cluster. Only a successful permission check yields the [`Call`], which has it.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use stator_access::{
    Authorizer, Facts, Identity, NeedsPermission, Permission, Requester, ResourceRules, TableRules,
};
use stator_catalog::Table;
use stator_catalog::message::{ControlOperation, WriteOutcome};
use stator_core::routing::REQUEST_TIMEOUT;
use stator_core::routing::finality::NamedCall;
use stator_database::Database;
use stator_front::{Invocation, payer_of_table};
use stator_items::write::{Acknowledged, ItemWrite};
use stator_kit::clock::unix_millis;
use stator_kit::memory::Reservation;
use stator_model::error::{ApiError, ErrorCode, Usage};
use stator_model::key::PrimaryKey;
use stator_model::operations::Authorized;
use stator_scaling::Account;
use stator_throughput::admission::{ANY_TABLE, Kind, Origin};
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_128;

use super::coherence::Coherence;
use super::guard::Guard;
use super::lag::CatalogLag;

/// An authenticated request that is not authorised yet. It shows nothing of the catalog or of any table.
pub(super) struct Gate<'a> {
    call: Call<'a>,
    authorizer: Authorizer<'a>,
    checks: Mutex<Checks>,
    /// After a refusal, the request runs once more on the newest catalog.
    is_first_try: bool,
}

/// What the permission checks of a request have seen.
#[derive(Default)]
pub(super) struct Checks {
    /// ARNs, collected only for an audit log.
    pub(super) resources: Vec<String>,
    /// A denial, if there was one. BatchExecuteStatement succeeds despite it.
    pub(super) refusal: Option<ApiError>,
    /// How long the request has waited because the caller asked for it. This is not latency.
    pub(super) waited: Duration,
}

/// A request that has passed at least one permission check.
#[derive(Clone)]
pub(super) struct Call<'a> {
    pub(super) database: &'a Arc<Database>,
    pub(super) guard: &'a Guard,
    pub(super) requester: &'a Requester,
    /// Private, so that no other module can construct a `Call`.
    body: &'a Bytes,
    /// When the request was authorised, in milliseconds since 1970.
    at_millis: u64,
    /// When the server gives up.
    pub(super) deadline: Instant,
    /// The host that the caller has named.
    pub(super) host: Option<&'a str>,
    pub(super) memory: &'a Reservation,
    /// Only while the node is flooded: see [`crate::origin`].
    pub(super) origin: Option<Origin>,
    /// Only for a write whose caller names its attempts.
    attempt: Option<&'a SdkAttempt>,
    /// Only for the DynamoDB API.
    pub(super) lag: Option<&'a CatalogLag>,
    /// Only for a request of a coherent cache.
    coherence: Option<&'a Coherence>,
}

/// One attempt of an SDK's call that writes.
pub(super) struct SdkAttempt {
    pub(super) invocation: Invocation,
    /// Whether an earlier attempt may have produced a part of the answer.
    pub(super) is_repeated: AtomicBool,
}

impl<'a> Gate<'a> {
    /// Starts the request's timeout.
    pub(super) fn new(
        database: &'a Arc<Database>,
        guard: &'a Guard,
        requester: &'a Requester,
        body: &'a Bytes,
        host: Option<&'a str>,
        memory: &'a Reservation,
        is_first_try: bool,
    ) -> Self {
        database.cluster.engine.budget().note_request();
        let (deadline, now) = (Instant::now() + REQUEST_TIMEOUT, guard.now());
        let at_millis = unix_millis(now);
        let (region, account_id) = (database.cluster.region(), database.cluster.account_id());
        Self {
            call: Call {
                database,
                guard,
                requester,
                body,
                at_millis,
                deadline,
                host,
                memory,
                origin: None,
                attempt: None,
                lag: None,
                coherence: None,
            },
            authorizer: Authorizer { requester, region, account_id, now },
            checks: Mutex::default(),
            is_first_try,
        }
    }

    pub(super) fn with_origin(mut self, origin: Option<Origin>) -> Self {
        self.call.origin = origin;
        self
    }

    pub(super) fn with_attempt(mut self, attempt: Option<&'a SdkAttempt>) -> Self {
        self.call.attempt = attempt;
        self
    }

    pub(super) fn with_lag(mut self, lag: &'a CatalogLag) -> Self {
        self.call.lag = Some(lag);
        self
    }

    pub(super) fn with_coherence(mut self, coherence: Option<&'a Coherence>) -> Self {
        self.call.coherence = coherence;
        self
    }

    pub(super) fn into_checks(self) -> Checks {
        self.checks.into_inner()
    }

    /// Runs the handler of an operation of [`Class::Control`](crate::admission::Class::Control) in the turns of that class.
    pub(super) async fn pace_control<F: Future>(&self, handler: Pin<&mut F>) -> F::Output {
        self.call.database.throughput.admission.pace(ANY_TABLE, Kind::Control, handler).await
    }

    pub(super) fn note_wait(&self, waited: Duration) {
        self.checks.lock().waited = waited;
    }

    pub(super) fn body(&self) -> &'a Bytes {
        self.call.body
    }

    pub(super) fn region(&self) -> &str {
        self.call.database.cluster.region()
    }

    pub(super) fn account_id(&self) -> &str {
        self.call.database.cluster.account_id()
    }

    pub(super) fn cluster_id(&self) -> u128 {
        self.call.database.cluster.identity().founding.cluster_id
    }

    pub(super) fn now_millis(&self) -> u64 {
        self.call.database.cluster.now_millis()
    }

    /// See [`Call::table_name`].
    pub(super) fn table_name<'n>(&self, given: &'n str) -> Result<&'n str, ApiError> {
        self.call.table_name(given)
    }

    /// Checks that the caller may do `action` on `resource`, which is an ARN or `*`.
    ///
    /// # Errors
    /// AccessDeniedException.
    pub(super) fn authorize(&self, action: &str, resource: &str) -> Result<Call<'a>, ApiError> {
        self.authorize_with(action, resource, Facts::of_action(action))
    }

    /// Checks that the caller may do `action`, which lists the resources that match `pattern`, such as `table/*`.
    ///
    /// # Errors
    /// AccessDeniedException.
    pub(super) fn authorize_listing(
        &self,
        action: &str,
        pattern: &str,
    ) -> Result<Call<'a>, ApiError> {
        let arn = format!("arn:aws:dynamodb:{}:{}:{pattern}", self.region(), self.account_id());
        self.pass(self.authorizer.on_resource(action, &arn, Facts::default(), None))
    }

    /// Checks that the caller may do `action`, which lists the resources `table/NAME{suffix}`. Returns the starts of the names that it
    /// may see: the empty one, or else the table prefixes to which its permission is limited.
    ///
    /// # Errors
    /// AccessDeniedException.
    pub(super) fn authorize_names(
        &self,
        action: &str,
        suffix: &str,
    ) -> Result<(Call<'a>, Vec<String>), ApiError> {
        let (region, account) = (self.region(), self.account_id());
        let decide = |start: &str| {
            let arn = format!("arn:aws:dynamodb:{region}:{account}:table/{start}*{suffix}");
            self.authorizer.on_resource(action, &arn, Facts::default(), None)
        };
        let Err(denial) = decide("") else { return Ok((self.call.clone(), vec![String::new()])) };
        let state = self.call.database.cluster.catalog().current();
        let prefixes = state.prefixes.all.iter().map(|row| row.prefix.clone());
        let own = Vec::from_iter(prefixes.filter(|prefix| decide(prefix).is_ok()));
        Ok((self.pass(if own.is_empty() { Err(denial) } else { Ok(()) })?, own))
    }

    /// Authorizes `action` on the ARN `resource`, with `facts` for the conditions of policies.
    pub(super) fn authorize_with(
        &self,
        action: &str,
        resource: &str,
        facts: Facts<'_>,
    ) -> Result<Call<'a>, ApiError> {
        let state = self.call.database.cluster.catalog().current();
        let table = state.rules_for(resource);
        if table.is_none() && TableRules::table_in(resource).is_some() {
            self.note_unknown_table()?;
        }
        if self.call.guard.audit.is_on() && resource != "*" {
            self.checks.lock().resources.push(resource.to_owned());
        }
        self.pass(self.authorizer.on_resource(action, resource, facts, table.as_deref()))
    }

    /// Checks that the caller may do `action` on the table `name`.
    ///
    /// # Errors
    /// AccessDeniedException.
    pub(super) fn authorize_table(
        &self,
        action: &'static str,
        name: &str,
    ) -> Result<Call<'a>, ApiError> {
        self.authorize_table_with(action, name, Facts::of_action(action))
    }

    /// Authorizes `action` on the table `name`, with `facts` for the conditions of policies.
    pub(super) fn authorize_table_with(
        &self,
        action: &'static str,
        name: &str,
        facts: Facts<'_>,
    ) -> Result<Call<'a>, ApiError> {
        self.check(Permission { action, table: name, index: None, facts })
    }

    /// Checks that the caller may do `action` on `resource`, which is the ARN of a scalable target or `*`.
    pub(super) fn authorize_target(
        &self,
        action: &str,
        resource: &str,
        facts: Facts<'_>,
    ) -> Result<Call<'a>, ApiError> {
        let state = self.call.database.cluster.catalog().current();
        let id = Account { region: self.region(), id: self.account_id() }.target_in(resource);
        let rules = id.and_then(|id| state.scalable_targets.get(&id)).map(|target| TableRules {
            arn: resource.to_owned(),
            own: ResourceRules { policy: None, tags: target.tags.clone() },
            ..TableRules::default()
        });
        if self.call.guard.audit.is_on() && resource != "*" {
            self.checks.lock().resources.push(resource.to_owned());
        }
        self.pass(self.authorizer.on_resource(action, resource, facts, rules.as_ref()))
    }

    /// Checks that the caller may read files in `bucket`. The store cannot check that, because the node uses its own credentials.
    pub(super) fn authorize_input(
        &self,
        bucket: &str,
        key_prefix: Option<&str>,
    ) -> Result<Call<'a>, ApiError> {
        let prefix = key_prefix.unwrap_or_default().trim_start_matches('/');
        self.authorize("s3:GetObject", &format!("arn:aws:s3:::{bucket}/{prefix}*"))
    }

    /// Checks that the caller may write files into `bucket`. The store cannot check that, because the node uses its own credentials.
    pub(super) fn authorize_output(
        &self,
        bucket: &str,
        folder: Option<&str>,
    ) -> Result<Call<'a>, ApiError> {
        let folder = folder.unwrap_or_default().trim_matches('/');
        let slash = if folder.is_empty() { "" } else { "/" };
        self.authorize(
            "s3:PutObject",
            &format!("arn:aws:s3:::{bucket}/{folder}{slash}AWSDynamoDB/*"),
        )
    }

    /// Decides `permission` by the table's rules in this node's catalog, and notes the resource for the audit log.
    fn check(&self, permission: Permission<'_>) -> Result<Call<'a>, ApiError> {
        let permission = Permission { table: self.table_name(permission.table)?, ..permission };
        stator_kit::trace::record_table(permission.table);
        self.call.memory.set_payer(payer_of_table(permission.table));
        let table = self.call.database.cluster.catalog().table(permission.table);
        let rules = table.as_deref().map(Table::rules);
        if rules.is_none() {
            self.note_unknown_table()?;
        }
        if self.call.guard.audit.is_on() {
            self.checks.lock().resources.push(self.authorizer.arn(&permission, rules).into_owned());
        }
        self.pass(self.authorizer.on_table_in_store(&permission, rules))
    }

    /// Fails the first try on a table that this catalog lacks, unless an administrator calls.
    /// The handler might find the table in a newer catalog, with a policy that this check has not seen.
    fn note_unknown_table(&self) -> Result<(), ApiError> {
        if self.is_first_try && !self.call.requester.identity.is_administrator() {
            self.pass(Err(ApiError::not_found()))?;
        }
        Ok(())
    }

    /// Returns a refusal of the first try, so that the request runs again on the newest catalog.
    /// A request that continues after a refusal calls it before any effect.
    pub(super) fn retry_if_refused(&self) -> Result<(), ApiError> {
        self.checks.lock().refusal.clone().filter(|_| self.is_first_try).map_or(Ok(()), Err)
    }

    /// Returns the `Call` if `decision` allows it, or else records the refusal. A denied access replaces an earlier refusal.
    fn pass(&self, decision: Result<(), ApiError>) -> Result<Call<'a>, ApiError> {
        if let Err(refusal) = &decision {
            let held = &mut self.checks.lock().refusal;
            if held.is_none() || refusal.code == ErrorCode::AccessDeniedException {
                *held = Some(refusal.clone());
            }
        }
        decision.map(|()| self.call.clone())
    }

    /// Checks every permission that a parsed request on items needs.
    ///
    /// # Errors
    /// AccessDeniedException, or ResourceNotFoundException for the ARN of a table in another account or Region.
    pub(super) fn authorize_items<R: NeedsPermission>(
        &self,
        request: R,
    ) -> Result<(Call<'a>, Authorized<R>), ApiError> {
        self.authorize_part(request, None)
    }

    /// As [`Self::authorize_items`]. A statement or a part of a batch inherits some facts from its `whole` request.
    pub(super) fn authorize_part<R: NeedsPermission>(
        &self,
        request: R,
        whole: Option<Facts<'_>>,
    ) -> Result<(Call<'a>, Authorized<R>), ApiError> {
        let mut call = None;
        let request = Authorized::new(request, |request| {
            for permission in request.permissions() {
                let facts = whole.map_or(permission.facts, |whole| permission.facts.within(&whole));
                call = Some(self.check(Permission { facts, ..permission })?);
            }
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
        parts: impl IntoIterator<Item = (R, Facts<'static>)>,
        validate: impl Fn(Authorized<R>) -> Result<T, ApiError>,
    ) -> Result<(Call<'a>, Vec<T>), ApiError> {
        let parts = parts.into_iter();
        let mut validated = Vec::with_capacity(parts.size_hint().0);
        let mut last = None;
        for (part, whole) in parts {
            let (call, part) = self.authorize_part(part, Some(whole))?;
            validated.push(validate(part)?);
            last = Some(call);
        }
        Ok((last.ok_or_else(nothing_to_authorize)?, validated))
    }
}

/// Returns the error for a request that needs no permission, which would prove nothing. The parsers refuse such requests first.
fn nothing_to_authorize() -> ApiError {
    ApiError::internal("the request names no table to authorise")
}

impl<'a> Call<'a> {
    /// Returns the name or the ARN of the caller. It is empty if the node verifies nobody.
    pub(super) fn caller(&self) -> &'a str {
        match &self.requester.identity {
            Identity::Unverified => "",
            Identity::Administrator(principal) => principal.name(),
            Identity::Issued(key) => key.caller.arn(),
        }
    }

    /// Returns the length of the request's body.
    pub(super) fn size_bytes(&self) -> usize {
        self.body.len()
    }

    /// Returns what this attempt shares with the other attempts of an SDK's call.
    pub(super) fn named(&self) -> Option<NamedCall> {
        let Invocation { name, is_retry, needs_values } = self.attempt?.invocation;
        let caller = xxh3_128(self.caller().as_bytes());
        Some(NamedCall { caller, name, is_retry, needs_values })
    }

    /// Marks the answer if an earlier attempt may have produced a part of it.
    pub(super) fn note_repeated(&self, is_repeated: bool) {
        if let Some(attempt) = self.attempt.filter(|_| is_repeated) {
            attempt.is_repeated.store(true, Ordering::Relaxed);
        }
    }

    /// Tells a coherent cache the version of an item that the request has read or changed.
    pub(super) fn note_version(&self, table: &Table, key: &PrimaryKey, version: Option<u64>) {
        if let Some((coherence, version)) = self.coherence.zip(version) {
            coherence.note(table, key, version);
        }
    }

    /// Whether a page is read strongly consistently although the request does not say so, also from a global index.
    pub(super) fn wants_current(&self) -> bool {
        self.coherence.is_some_and(|coherence| coherence.wants_current)
    }

    /// Writes one item.
    ///
    /// # Errors
    /// The caller's error, or a 500: whether the write was executed is then unknown.
    pub(super) async fn write_item(&self, write: &ItemWrite) -> Result<WriteOutcome, ApiError> {
        let Acknowledged { outcome, is_repeated, version } =
            self.database.items.write_for(self.named(), write, self.deadline).await?;
        self.note_repeated(is_repeated);
        self.note_version(&write.table, &write.key, version);
        Ok(outcome)
    }

    /// Runs the operation on the leader of the meta group.
    pub(super) async fn control(&self, operation: ControlOperation) -> Result<Bytes, ApiError> {
        let cluster = &self.database.cluster;
        cluster.control_for(self.named(), operation, self.body.clone(), self.deadline).await
    }

    /// Whether the table `name` has a prefix whose rules bind the caller. They bind everybody but administrators.
    pub(super) fn is_confined(&self, name: &str) -> bool {
        !self.requester.identity.is_administrator()
            && self.database.cluster.catalog().current().prefixes.of(name).is_some()
    }

    /// Counts the `ConsumedCapacity` of an answer as usage of the table, which the request has `given` by name or ARN.
    pub(super) fn count_usage(&self, given: &str, usage: Usage, units: f64) {
        if let Ok(name) = self.table_name(given) {
            self.database.usage.count(name, usage, units, self.at_millis);
        }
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
