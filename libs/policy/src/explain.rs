//! A decision with its reasons, for people and for IAM's simulator.

use crate::document::Statement;
use crate::principal::Naming;
use crate::{Decision, Effect, Key, Layer, Policies, Request, StatementId};

/// It contains values of the request and parts of policies, so it is not for the denied caller or for logs.
#[derive(Clone, Debug)]
pub struct Explanation<'a> {
    pub decision: Decision,
    /// For an implicit deny, every layer that lacks an Allow.
    pub lacking: Vec<Layer>,
    pub statements: Vec<StatementReport<'a>>,
    /// Keys that the request lacks, and that a statement which otherwise matches uses.
    pub missing_keys: Vec<&'a Key>,
}

#[derive(Clone, Debug)]
pub struct StatementReport<'a> {
    pub id: StatementId,
    pub sid: Option<&'a str>,
    pub effect: Effect,
    pub outcome: Outcome<'a>,
}

/// Whether a statement applies, or else its first element that does not match.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome<'a> {
    Applies,
    /// The Allow names only the caller's account, which leaves the decision to the identity policies.
    Delegates,
    OtherAction,
    OtherPrincipal,
    OtherResource,
    ConditionsFail(Vec<FailedCondition<'a>>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedCondition<'a> {
    pub operator: &'a str,
    pub key: &'a Key,
    /// As written, with their variables.
    pub policy_values: &'a [String],
    pub request_values: Vec<&'a str>,
}

impl<'a> Policies<'a> {
    #[must_use]
    pub fn explain(&self, request: &Request<'a>) -> Explanation<'a> {
        let (mut statements, mut missing_keys) = (Vec::new(), Vec::new());
        for (id, statement) in Layer::ALL.into_iter().flat_map(|layer| self.statements(layer)) {
            let outcome = self.outcome(id.layer, statement, request);
            let keys = match outcome {
                Outcome::OtherAction | Outcome::OtherPrincipal => Vec::new(),
                Outcome::OtherResource => statement.resource_keys().collect(),
                _ => statement.keys().collect(),
            };
            for key in keys {
                if request.value(key).is_none() && !missing_keys.contains(&key) {
                    missing_keys.push(key);
                }
            }
            statements.push(StatementReport {
                id,
                sid: statement.sid.as_deref(),
                effect: statement.effect,
                outcome,
            });
        }
        let lacking = self
            .grants(request)
            .map(|grants| self.lacking(&grants, request).collect())
            .unwrap_or_default();
        Explanation { decision: self.decide(request), lacking, statements, missing_keys }
    }

    fn outcome(
        &self,
        layer: Layer,
        statement: &'a Statement,
        request: &Request<'a>,
    ) -> Outcome<'a> {
        if !statement.matches_action(request) {
            return Outcome::OtherAction;
        }
        let Some(naming) = self.naming(layer, statement, request) else {
            return Outcome::OtherPrincipal;
        };
        if !statement.matches_resource(request) {
            return Outcome::OtherResource;
        }
        let failed =
            statement.conditions.iter().filter(|condition| !statement.holds(condition, request));
        let failed: Vec<_> = failed
            .map(|condition| FailedCondition {
                operator: &condition.operator,
                key: &condition.key,
                policy_values: &condition.values,
                request_values: request.values(&condition.key).collect(),
            })
            .collect();
        match (statement.effect, naming) {
            _ if !failed.is_empty() => Outcome::ConditionsFail(failed),
            (Effect::Allow, Naming::Account) => Outcome::Delegates,
            _ => Outcome::Applies,
        }
    }
}
