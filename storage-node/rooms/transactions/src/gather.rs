//! Sorting the actions of a transaction by group, and putting the answers of the groups together. Pure.

use std::collections::BTreeMap;

use stator_catalog::message::Refusal;
use stator_catalog::message::transactions::{ActionMessage, Charge, Prepared};
use stator_core::routing::RouteError;
use stator_model::error::{ApiError, CancellationCode, CancellationReason, Wait};
use stator_replication::GroupId;

use super::not_executed;

/// The places of each group's actions in the client's order.
pub(super) type ByGroup = BTreeMap<GroupId, Vec<usize>>;

pub(super) fn by_group(actions: &[ActionMessage]) -> ByGroup {
    let mut groups = ByGroup::new();
    for (place, action) in actions.iter().enumerate() {
        groups.entry(action.write.route.group_id).or_default().push(place);
    }
    groups
}

/// The timestamps of all locks, and the charges in the client's order.
///
/// # Errors
/// Why the transaction does not happen. A stale route comes first, because it is looked up again. Then comes the first
/// refusal of the whole request, and last the reasons of all actions.
pub(super) fn gather(
    count: usize,
    groups: &ByGroup,
    answers: Vec<Result<Prepared, RouteError>>,
) -> Result<(Vec<u64>, Vec<Charge>), Refusal> {
    let mut stamps = Vec::with_capacity(answers.len());
    let mut charges = vec![Charge::default(); count];
    let mut reasons = vec![CancellationReason::none(); count];
    let mut is_cancelled = false;
    let mut refusal = None;
    for (places, answer) in groups.values().zip(answers) {
        match answer {
            Ok(Prepared::Locked { hlc, charges: own }) => {
                stamps.push(hlc);
                put_in_place(&mut charges, places, own);
            }
            Ok(Prepared::Failed(own)) => {
                is_cancelled = true;
                put_in_place(&mut reasons, places, own.into_iter().map(Into::into));
            }
            Err(RouteError::Stale) => refusal = Some(Refusal::StaleRoute),
            Err(RouteError::Api(error)) => {
                // A timeout. Nothing was decided, so nothing was executed.
                let is_internal = error.http_status() >= 500;
                let error = if is_internal { not_executed() } else { error };
                refusal = refusal.or_else(|| Some(Refusal::api(&error)));
            }
        }
    }
    match refusal {
        Some(refusal) => Err(refusal),
        None if is_cancelled => Err(Refusal::api(&cancelled(reasons))),
        None => Ok((stamps, charges)),
    }
}

/// Returns the error of a cancelled write transaction. Conflicts alone cancel it only after a wait for locks (ADR 0069).
pub(super) fn cancelled(reasons: Vec<CancellationReason>) -> ApiError {
    let has_waited = reasons.iter().all(|reason| {
        matches!(reason.code, CancellationCode::None | CancellationCode::TransactionConflict)
    });
    let error = ApiError::transaction_canceled(reasons);
    if has_waited { error.after(Wait::Lock) } else { error }
}

fn put_in_place<T>(all: &mut [T], places: &[usize], own: impl IntoIterator<Item = T>) {
    for (place, one) in places.iter().zip(own) {
        if let Some(slot) = all.get_mut(*place) {
            *slot = one;
        }
    }
}

#[cfg(test)]
mod tests {
    use stator_catalog::message::transactions::Reason;

    use super::*;

    fn groups() -> ByGroup {
        ByGroup::from([(GroupId(1), vec![0, 2]), (GroupId(2), vec![1])])
    }

    fn locked(hlc: u64, sizes: &[u32]) -> Result<Prepared, RouteError> {
        let charge = |size: &u32| Charge { size_bytes: *size, index_units: Vec::new() };
        Ok(Prepared::Locked { hlc, charges: sizes.iter().map(charge).collect() })
    }

    fn failed(reasons: Vec<CancellationReason>) -> Result<Prepared, RouteError> {
        Ok(Prepared::Failed(reasons.into_iter().map(Reason::from).collect()))
    }

    #[test]
    fn charges_stand_in_the_clients_order() {
        let answers = vec![locked(5, &[10, 30]), locked(6, &[20])];
        let (stamps, charges) = gather(3, &groups(), answers).unwrap();
        assert_eq!(stamps, [5, 6]);
        let sizes: Vec<u32> = charges.iter().map(|charge| charge.size_bytes).collect();
        assert_eq!(sizes, [10, 20, 30]);
    }

    #[test]
    fn every_failed_condition_is_told_in_its_place() {
        let check = || CancellationReason::of(ApiError::conditional_check_failed(None));
        let answers = vec![
            failed(vec![check(), CancellationReason::none()]),
            failed(vec![CancellationReason::conflict()]),
        ];
        let Err(Refusal::Api { status: 400, body }) = gather(3, &groups(), answers) else {
            panic!("cancelled");
        };
        let error = ApiError::from_json_body(400, &body);
        let codes: Vec<&str> =
            error.cancellation_reasons.iter().map(|reason| reason.code.as_str()).collect();
        assert_eq!(codes, ["ConditionalCheckFailed", "TransactionConflict", "None"]);
    }

    #[test]
    fn a_value_that_no_item_may_have_refuses_the_request_whatever_else_failed() {
        let answers = vec![
            failed(vec![CancellationReason::conflict(), CancellationReason::none()]),
            Err(RouteError::Api(ApiError::validation("an empty key"))),
        ];
        let refused = gather(3, &groups(), answers).unwrap_err();
        assert_eq!(refused, Refusal::api(&ApiError::validation("an empty key")));
    }

    #[test]
    fn a_stale_route_is_looked_up_again_whatever_else_failed() {
        let answers = vec![
            failed(vec![CancellationReason::conflict(), CancellationReason::none()]),
            Err(RouteError::Stale),
        ];
        assert_eq!(gather(3, &groups(), answers).unwrap_err(), Refusal::StaleRoute);
    }
}
