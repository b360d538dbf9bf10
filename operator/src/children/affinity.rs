//! Adds the user's affinity to the operator's.

use serde_json::{Value, json};

use crate::crd::scheduling::Affinity;

const NODE_TERMS: &str = "nodeSelectorTerms";

/// Returns an affinity that only pods fulfil which fulfil both. The operator's rules come first in each list.
pub(super) fn with_given(mut own: Value, given: Option<&Affinity>) -> Value {
    if let Some(given) = given {
        merge(&mut own, json!(given));
    }
    own
}

fn merge(own: &mut Value, given: Value) {
    match (own, given) {
        (Value::Object(own), Value::Object(given)) => {
            for (name, member) in given {
                match (own.get_mut(&name), member) {
                    // One of these terms is enough for a node, so each must have the operator's only term.
                    (Some(terms), Value::Array(given)) if name == NODE_TERMS => {
                        let first = terms.get(0).cloned().unwrap_or_default();
                        let both = given.into_iter().map(|term| {
                            let mut both = first.clone();
                            merge(&mut both, term);
                            both
                        });
                        *terms = both.collect();
                    }
                    (Some(known), member) => merge(known, member),
                    (None, member) => drop(own.insert(name, member)),
                }
            }
        }
        (Value::Array(own), Value::Array(given)) => own.extend(given),
        (own, given) => *own = given,
    }
}
