//! A request and its policies as plain data.

use std::sync::Arc;

use serde_json::Value;
use stator_policy::{
    ContextValues, Decision, Effect, Kind, Outcome, Policies, Policy, Principal, Request,
};

use crate::allocations::COUNT;

#[derive(Clone, Debug, Default)]
pub(crate) struct Case {
    pub(crate) documents: Vec<(Kind, Value)>,
    pub(crate) principal: String,
    pub(crate) action: String,
    pub(crate) resource: String,
    pub(crate) context: Vec<(String, String)>,
}

impl Case {
    /// `allowed`, `denied`, or the layers that lack an Allow, such as `Identity+Session`.
    /// Also checks that the decision does not allocate, and that the explanation fits it.
    pub(crate) fn verdict(&self) -> String {
        let identity = self.parsed(&[Kind::Identity]);
        let boundary = self.parsed(&[Kind::Boundary]);
        let session = self.parsed(&[Kind::Session]);
        let resource = self.parsed(&[Kind::Resource, Kind::Trust]);
        let policies = Policies {
            identity: &identity,
            boundary: boundary.first(),
            session: (!session.is_empty()).then_some(&session),
            resource: resource.first(),
        };
        let principal = match self.principal.split_once('@') {
            Some(("service", host)) => Principal::service(host),
            Some((session, role)) => Principal::session(role, session).unwrap(),
            None => self.principal.parse().unwrap(),
        };
        let mut context = ContextValues::default();
        for (key, value) in &self.context {
            context.add(key.parse().unwrap(), value).unwrap();
        }

        let before = COUNT.get();
        assert!(before > 0, "the allocator does not count");
        let request = Request::new(&principal, &self.action, &self.resource, &context).unwrap();
        let decision = policies.decide(&request);
        assert_eq!(COUNT.get(), before, "the decision allocates: {self:?}");

        let explanation = policies.explain(&request);
        let applies = |id, effect| {
            let report = explanation.statements.iter().find(|report| report.id == id).unwrap();
            report.effect == effect && report.outcome == Outcome::Applies
        };
        let lacking: Vec<_> =
            explanation.lacking.iter().map(|layer| format!("{layer:?}")).collect();
        let (verdict, fits) = match decision {
            Decision::Allowed(None) => ("allowed", self.principal.ends_with(":root")),
            Decision::Allowed(Some(id)) => ("allowed", applies(id, Effect::Allow)),
            Decision::ExplicitDeny(id) => ("denied", applies(id, Effect::Deny)),
            Decision::ImplicitDeny(layer) => ("", layer == explanation.lacking[0]),
        };
        assert!(fits, "{self:?}\n{explanation:?}");
        format!("{verdict}{}", lacking.join("+"))
    }

    fn parsed(&self, kinds: &[Kind]) -> Vec<Arc<Policy>> {
        let parse = |(kind, json): &(Kind, Value)| {
            Policy::parse(&json.to_string(), *kind)
                .unwrap_or_else(|error| panic!("{json}: {error}"))
        };
        self.documents
            .iter()
            .filter(|(kind, _)| kinds.contains(kind))
            .map(parse)
            .map(Arc::new)
            .collect()
    }
}
