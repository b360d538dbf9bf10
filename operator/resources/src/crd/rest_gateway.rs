//! `RestGateway`.

use std::collections::BTreeMap;

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{
    blank::{Blankable, present},
    condition::{Condition, any_object},
    scheduling::Scheduling,
};

/// Serves tables as REST routes.
#[derive(CustomResource, KubeSchema, Clone, Debug, Serialize, Deserialize)]
#[kube(
    group = "stator.dev",
    version = "v1alpha1",
    kind = "RestGateway",
    shortname = "ddbgateway",
    namespaced,
    status = "RestGatewayStatus",
    doc = "Serves tables as REST routes, to callers with a bearer token. Its Service is NAME-gateway.",
    category = "stator",
    annotation("helm.sh/resource-policy", "keep"),
    printcolumn(name = "Ready", type_ = "string", json_path = r#".status.conditions[?(@.type=="Ready")].status"#),
    printcolumn(name = "Reason", type_ = "string", json_path = r#".status.conditions[?(@.type=="Ready")].reason"#),
    printcolumn(name = "Endpoint", type_ = "string", json_path = ".status.endpoint"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("self.metadata.name.matches('^[a-z][-a-z0-9]{0,49}$')")
        .message("metadata.name: at most 50 letters, digits and hyphens, the first a letter, so that it can name a Service")
)]
#[x_kube(validation = Rule::new("has(self.role) != has(self.roleArn)").message("exactly one of role and roleArn must be given"))]
#[serde(rename_all = "camelCase")]
pub struct RestGatewaySpec {
    /// The `Role` of this namespace that each caller assumes with its token. It must trust the issuer of the tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub role: Option<String>,
    /// In place of `role`: an IAM role that no object declares.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 2048), regex(pattern = r"^arn:[a-z-]+:iam::[0-9]{12}:role/.+$"))]
    pub role_arn: Option<String>,
    /// The origins of the web pages that may call the routes, or `*`. Absent: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 50), inner(regex(pattern = r"^(\*|[a-z-]+://[-a-z0-9_.:\[\]]+)$")))]
    pub allowed_origins: Vec<String>,
    /// The routes. Their tables must be in one `StorageCluster`.
    #[schemars(length(min = 1, max = 100), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["path"]))]
    pub routes: Vec<RestRoute>,
    /// Number of pods.
    #[serde(default = "one")]
    #[schemars(range(min = 1, max = 64))]
    pub replicas: i32,
    /// Resources of each pod, as in a container.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    #[schemars(schema_with = "any_object")]
    pub resources: Map<String, Value>,
    /// Where the pods run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scheduling: Option<Scheduling>,
}

fn one() -> i32 {
    1
}

/// The path of one table or index.
#[derive(KubeSchema, Clone, Debug, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("!has(self.index) || self.methods == ['GET']").message("an index has only the method GET"))]
pub struct RestRoute {
    /// The path, such as `/orders`. The values of the key follow it.
    #[schemars(length(max = 255), regex(pattern = r"^(/[.]*[-a-zA-Z0-9_][-a-zA-Z0-9_.]*)+$"))]
    pub path: String,
    /// A `Table` of this namespace.
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub table: String,
    /// A secondary index of that `Table`, to query in its place.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 3, max = 255))]
    pub index: Option<String>,
    /// Any of `GET`, `PUT`, `PATCH` and `DELETE`.
    #[schemars(length(min = 1, max = 4), inner(length(max = 6), regex(pattern = r"^(GET|PUT|PATCH|DELETE)$")), extend("x-kubernetes-list-type" = "set"))]
    pub methods: Vec<String>,
    /// DynamoDB's types of attributes, such as `SS` for a set of strings. Those of keys come from the `Table`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("additionalProperties" = {"type": "string", "enum": ["S", "N", "B", "SS", "NS", "BS", "BOOL", "L", "M"]}))]
    pub types: BTreeMap<String, String>,
    /// The only attributes beside the key that the route shows and changes. Absent: all. Without a value, the gateway is refused.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 99), inner(length(min = 1, max = 255)), extend("x-kubernetes-list-type" = "set"))]
    pub attributes: Blankable<Vec<String>>,
}

/// Observed state of the gateway.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RestGatewayStatus {
    /// The generation of the spec that the operator has seen when it wrote this status.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The state of the object. `Ready` says that the pods serve these routes, and that `role` is ready. It says nothing about `roleArn`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// The URL of the Service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
}
