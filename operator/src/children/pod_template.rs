//! Adds the user's labels, annotations, priority class and environment to the pods of a cluster.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::extend;
use crate::{defaults::PodDefaults, names::DISPOSABLE_VOLUMES_ANNOTATION};

/// The settings of one cluster, which override `defaults`.
pub(super) struct PodTemplate<'a> {
    pub(super) defaults: &'a PodDefaults,
    pub(super) labels: &'a BTreeMap<String, String>,
    pub(super) annotations: &'a BTreeMap<String, String>,
    pub(super) priority_class_name: Option<&'a str>,
    pub(super) env: &'a [Map<String, Value>],
    /// The default of [`DISPOSABLE_VOLUMES_ANNOTATION`].
    pub(super) disposable_volumes: Option<&'a str>,
}

impl PodTemplate<'_> {
    /// Nothing overrides `own_labels`, because selectors use them.
    pub(super) fn build(&self, own_labels: Map<String, Value>, mut pod: Value) -> Value {
        let mut labels = merged(&self.defaults.labels, self.labels);
        labels.extend(own_labels);
        let mut metadata = json!({"labels": labels});
        let mut annotations = merged(&self.defaults.annotations, self.annotations);
        if let Some(volumes) = self.disposable_volumes {
            annotations.entry(DISPOSABLE_VOLUMES_ANNOTATION).or_insert_with(|| json!(volumes));
        }
        if !annotations.is_empty() {
            extend(&mut metadata, json!({"annotations": annotations}));
        }
        let class = self.priority_class_name.unwrap_or(&self.defaults.priority_class_name);
        if !class.is_empty() {
            extend(&mut pod, json!({"priorityClassName": class}));
        }
        if let Some(Value::Array(env)) = pod.pointer_mut("/containers/0/env") {
            self.add_variables(env);
        }
        json!({"metadata": metadata, "spec": pod})
    }

    /// Server-side apply refuses two variables of one name. Ours come first, so that the user's can refer to `$(POD_NAME)`.
    fn add_variables(&self, env: &mut Vec<Value>) {
        for variable in &self.defaults.env {
            if env.iter().all(|other| other.get("name") != variable.get("name")) {
                env.push(json!(variable));
            }
        }
        for variable in self.env {
            env.retain(|other| other.get("name") != variable.get("name"));
            env.push(json!(variable));
        }
    }
}

fn merged(
    defaults: &BTreeMap<String, String>,
    overrides: &BTreeMap<String, String>,
) -> Map<String, Value> {
    defaults.iter().chain(overrides).map(|(key, value)| (key.clone(), json!(value))).collect()
}
