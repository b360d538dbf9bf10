//! Generates the OpenAPI 3.1 document of the routes. Pure.

use serde_json::{Map, Value, json};

use crate::config::{AttributeType, Method, Route};
use crate::problem::PROBLEM_JSON;
use crate::query::{LIMIT_DEFAULT, LIMIT_MAX};

const DESCRIPTION: &str = "Items are plain JSON. Numbers have up to 38 digits, which JSON.parse rounds. Sets are arrays, and binary values are base64.";
const FAILURES: [(&str, &str); 7] = [
    ("400", "The request is invalid."),
    ("401", "The token is missing, invalid or expired."),
    ("403", "The policies of the role do not allow the request."),
    ("404", "There is no such item or path."),
    ("429", "The table or the gateway has no capacity now."),
    ("502", "The route does not fit the database."),
    ("503", "The database is unavailable. A write may have taken effect."),
];
const PRECONDITION: (&str, &str) = ("412", "If-Match or If-None-Match failed.");
const CONFLICT: (&str, &str) = ("409", "Other requests keep changing the item.");
const WITH_BODY: [(&str, &str); 5] = [
    PRECONDITION,
    CONFLICT,
    ("408", "The body arrived too slowly."),
    ("413", "The body has more than 1 MiB."),
    ("415", "The body is not declared as JSON."),
];

pub(crate) fn document(routes: &[Route]) -> Value {
    let mut paths = Map::new();
    for route in routes {
        if route.has_query() {
            paths.insert(route.template(1), json!({"get": query(route)}));
        }
        if !route.item_methods().is_empty() {
            paths.insert(
                route.template(route.key.len()),
                route.item_methods().iter().map(|method| on_item(route, *method)).collect(),
            );
        }
    }
    let text = json!({"type": "string"});
    let problem = json!({
        "type": "object",
        "required": ["status", "title", "detail"],
        "properties": {"status": {"type": "integer"}, "title": text, "detail": text},
    });
    json!({
        "openapi": "3.1.0",
        "info": {"title": "Stator gateway", "version": env!("CARGO_PKG_VERSION"), "description": DESCRIPTION},
        "security": [{"token": []}],
        "paths": paths,
        "components": {
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer", "bearerFormat": "JWT"}},
            "schemas": {"Problem": problem},
        },
    })
}

fn query(route: &Route) -> Value {
    let parameter = |name, description, schema| json!({"name": name, "in": "query", "description": description, "schema": schema});
    let mut parameters = key_parameters(route, 1);
    if let Some(kind) = route.key.get(1).map(|name| route.key_type(name)) {
        parameters.push(parameter("from", "The lowest sort key.", schema(kind, false)));
        parameters.push(parameter("to", "The highest sort key.", schema(kind, false)));
        parameters.extend((kind != AttributeType::N).then(|| {
            parameter(
                "beginsWith",
                "A prefix of the sort key. It excludes from and to.",
                schema(kind, false),
            )
        }));
    }
    let limit =
        json!({"type": "integer", "minimum": 1, "maximum": LIMIT_MAX, "default": LIMIT_DEFAULT});
    parameters.extend([
        parameter(
            "descending",
            "Whether the highest sort key comes first.",
            json!({"type": "boolean", "default": false}),
        ),
        parameter("limit", "The most items of a page.", limit),
        parameter("cursor", "The cursor of the previous page.", json!({"type": "string"})),
    ]);
    let page = json!({
        "type": "object",
        "required": ["items"],
        "properties": {"items": {"type": "array", "items": item(route, false)}, "cursor": {"type": "string"}},
    });
    let found = json!({"description": "A page. Only the last one has no cursor.", "content": {"application/json": {"schema": page}}});
    operation(
        route,
        ("query", "Lists the items with one partition key."),
        parameters,
        vec![("200", found)],
        &[],
    )
    .into()
}

fn on_item(route: &Route, method: Method) -> (&'static str, Value) {
    let mut parameters = key_parameters(route, route.key.len());
    parameters.extend(["If-Match", "If-None-Match"].map(|name| json!({"name": name, "in": "header", "description": "ETags, or *.", "schema": {"type": "string"}})));
    let headers = json!({"ETag": {"required": true, "schema": {"type": "string"}}});
    let found = (
        "200",
        json!({"description": "The item.", "headers": headers, "content": {"application/json": {"schema": item(route, false)}}}),
    );
    let unchanged = ("304", json!({"description": "The item is unchanged.", "headers": headers}));
    let done = ("204", json!({"description": "Done."}));
    let (name, successes, failures, body): (_, _, &[_], _) = match method {
        Method::Get => (("get", "Returns an item."), vec![found, unchanged], &[PRECONDITION], None),
        Method::Put => (
            ("put", "Creates or replaces an item."),
            vec![found],
            &WITH_BODY,
            Some("application/json"),
        ),
        Method::Patch => (
            ("patch", "Merges the body into an item. Null removes an attribute."),
            vec![if route.is_readable() { found } else { done }],
            &WITH_BODY,
            Some("application/merge-patch+json"),
        ),
        Method::Delete => (
            ("delete", "Deletes an item, if it exists."),
            vec![done],
            &[PRECONDITION, CONFLICT],
            None,
        ),
    };
    let mut operation = operation(route, name, parameters, successes, failures);
    if let Some(media_type) = body {
        operation.insert(
            "requestBody".to_owned(),
            json!({"required": true, "content": {media_type: {"schema": item(route, true)}}}),
        );
    }
    (name.0, operation.into())
}

fn operation(
    route: &Route,
    (verb, summary): (&str, &str),
    parameters: Vec<Value>,
    successes: Vec<(&str, Value)>,
    failures: &[(&str, &str)],
) -> Map<String, Value> {
    let problem = json!({PROBLEM_JSON: {"schema": {"$ref": "#/components/schemas/Problem"}}});
    let failures = FAILURES
        .iter()
        .chain(failures)
        .map(|(status, text)| (*status, json!({"description": text, "content": problem})));
    let members = [
        ("operationId", json!(format!("{verb}{}", route.path.replace('.', "~").replace('/', ".")))),
        ("summary", json!(summary)),
        ("parameters", parameters.into()),
        ("responses", successes.into_iter().chain(failures).collect()),
    ];
    members.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

fn key_parameters(route: &Route, count: usize) -> Vec<Value> {
    let parameter = |(at, name): (usize, &String)| json!({"name": route.parameter(at), "in": "path", "required": true, "schema": schema(route.key_type(name), false)});
    route.key.iter().take(count).enumerate().map(parameter).collect()
}

/// In a request, the key comes from the path, and null stands for an absent attribute.
fn item(route: &Route, is_request: bool) -> Value {
    let declared = route
        .types
        .iter()
        .filter(|(name, _)| !route.key.contains(name))
        .map(|(name, kind)| (name, schema(*kind, is_request)));
    let key = if is_request { &[] } else { route.key.as_slice() };
    let untyped =
        route.listed().into_iter().flatten().filter(|name| !route.types.contains_key(*name));
    let properties: Value = declared
        .chain(key.iter().map(|name| (name, schema(route.key_type(name), false))))
        .map(|(name, schema)| (name.as_str(), schema))
        .chain(untyped.map(|name| (name, json!({}))))
        .collect();
    json!({"type": "object", "required": key, "properties": properties})
}

fn schema(kind: AttributeType, is_nullable: bool) -> Value {
    let of = |name: &str| if is_nullable { json!([name, "null"]) } else { json!(name) };
    let set =
        |member| json!({"type": of("array"), "uniqueItems": true, "items": schema(member, false)});
    match kind {
        AttributeType::S => json!({"type": of("string")}),
        AttributeType::N => json!({"type": of("number")}),
        AttributeType::B => json!({"type": of("string"), "contentEncoding": "base64"}),
        AttributeType::Ss => set(AttributeType::S),
        AttributeType::Ns => set(AttributeType::N),
        AttributeType::Bs => set(AttributeType::B),
        AttributeType::Bool => json!({"type": of("boolean")}),
        AttributeType::L => json!({"type": of("array")}),
        AttributeType::M => json!({"type": of("object")}),
    }
}
