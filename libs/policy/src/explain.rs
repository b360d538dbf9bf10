//! A decision with its reasons, for people and for IAM's simulator.

use crate::document::Statement;
use crate::principal::Naming;
use crate::{Decision, Effect, Key, Layer, Policies, Request, StatementId};

/// It contains values of the request and parts of policies, so it is not for the denied caller or for logs.
#[derive(Clone, Debug)]
pub struct Explanation<'a> {
    /// What [`Policies::decide`] returns for the request.
    pub decision: Decision,
    /// For an implicit deny, every layer that lacks an Allow.
    pub lacking: Vec<Layer>,
    /// Every statement of every policy, layer by layer.
    pub statements: Vec<StatementReport<'a>>,
    /// Keys that the request lacks, and that a statement which otherwise matches uses.
    pub missing_keys: Vec<&'a Key>,
}

/// One statement, and whether it applies to the request.
#[derive(Clone, Debug)]
pub struct StatementReport<'a> {
    /// Where the statement is.
    pub id: StatementId,
    /// The statement's `Sid`, if it has one.
    pub sid: Option<&'a str>,
    /// What the statement does if it applies.
    pub effect: Effect,
    /// Whether the statement applies, or why it does not.
    pub outcome: Outcome<'a>,
}

/// Whether a statement applies, or else its first element that does not match.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome<'a> {
    /// Action, principal and resource match, and all conditions hold.
    Applies,
    /// The Allow names only the caller's account, which leaves the decision to the identity policies.
    Delegates,
    /// `Action` or `NotAction` excludes the request.
    OtherAction,
    /// The statement does not name the caller.
    OtherPrincipal,
    /// `Resource` or `NotResource` excludes the request.
    OtherResource,
    /// The other elements match, but these conditions do not hold.
    ConditionsFail(Vec<FailedCondition<'a>>),
}

/// A condition that does not hold, with the values that it compared.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedCondition<'a> {
    /// The operator, such as `StringEquals`.
    pub operator: &'a str,
    /// The key that the condition tests.
    pub key: &'a Key,
    /// As written, with their variables.
    pub policy_values: &'a [String],
    /// The request's values of the key. Empty if the request lacks the key.
    pub request_values: Vec<&'a str>,
}

impl<'a> Policies<'a> {
    /// Decides `request`, and reports the outcome of every statement. Unlike [`Policies::decide`], it allocates.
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
