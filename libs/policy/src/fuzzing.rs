//! The body of the fuzz target. The tests run it too.

use std::sync::Arc;

use crate::{Context, Decision, Effect, Key, Kind, Outcome, Policies, Policy, Principal, Request};

struct SameForAllKeys<'a>(Vec<&'a str>);

impl Context for SameForAllKeys<'_> {
    fn value(&self, _: &Key, index: usize) -> Option<&str> {
        self.0.get(index).copied()
    }
}

/// `data` is a document and values for its keys, separated by zero bytes. Returns whether the document is a policy.
///
/// # Panics
/// If the decision contradicts its explanation, or allows an S3 prefix but not an object under it.
pub fn documents(data: &[u8]) -> bool {
    let text = String::from_utf8_lossy(data);
    let mut parts = text.split('\0');
    let document = parts.next().unwrap_or_default();
    let context = SameForAllKeys(parts.collect());
    let parse = |kind| Policy::parse(document, kind).ok().map(Arc::new);
    let identity = parse(Kind::Identity);
    let resource = parse(Kind::Resource).or_else(|| parse(Kind::Trust));
    let policies = Policies {
        identity: identity.as_slice(),
        resource: resource.as_ref(),
        ..Policies::default()
    };
    let principal = Principal::session("arn:aws:iam::111111111111:role/a", "a").expect("a role");
    for action in ["dynamodb:GetItem", "sts:AssumeRole"] {
        let table = "arn:aws:dynamodb:eu-1:111111111111:table/a";
        let request = Request::new(&principal, action, table, &context).expect("a valid request");
        let explanation = policies.explain(&request);
        let mut reports = explanation.statements.iter();
        let denies = reports
            .any(|report| report.effect == Effect::Deny && report.outcome == Outcome::Applies);
        assert_eq!(denies, matches!(explanation.decision, Decision::ExplicitDeny(_)));
    }
    let allows = |objects| {
        let request = Request::new(&principal, "s3:GetObject", objects, &context);
        policies.decide(&request.expect("a valid request")).is_allowed()
    };
    if allows("arn:aws:s3:::b/a*") {
        assert!(
            ["arn:aws:s3:::b/a", "arn:aws:s3:::b/ab", "arn:aws:s3:::b/a/c"].into_iter().all(allows)
        );
    }
    identity.is_some() || resource.is_some()
}
