//! A page of the items with one partition key.

use std::collections::BTreeMap;

use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use http::header::CONTENT_TYPE;
use stator_model::Item;
use stator_model::json::{Object, parse_item, write_list};

use crate::config::Route;
use crate::expression::Placeholders;
use crate::problem::Problem;
use crate::session::Session;
use crate::values::{stored, write_item};

pub(crate) const LIMIT_DEFAULT: u64 = 100;
pub(crate) const LIMIT_MAX: u64 = 1_000;
const PARAMETERS: [&str; 6] = ["beginsWith", "from", "to", "descending", "limit", "cursor"];

pub(crate) async fn page(
    session: &Session,
    route: &Route,
    key: &Item,
    query: &str,
) -> Result<Response, Problem> {
    let answer = session.call("Query", request(route, key, query)?).await?;
    // One at a time, because a parsed item can take a hundred times its size.
    let mut items = Vec::new();
    for item in &answer.items {
        write_item(&stored(item)?, items.push_mut(Vec::new()));
    }
    // The cursor needs no signature: the database refuses one with another partition key.
    let cursor = answer.last_evaluated_key.map(|key| BASE64_URL_SAFE_NO_PAD.encode(key.get()));
    let mut body = Vec::new();
    let mut page = Object::begin(&mut body);
    write_list(items, page.member("items"), |item, out| out.extend(item));
    page.optional_text("cursor", cursor.as_deref());
    page.end();
    Ok(([(CONTENT_TYPE, "application/json")], body).into_response())
}

fn request(route: &Route, key: &Item, query: &str) -> Result<Vec<u8>, Problem> {
    let mut given = BTreeMap::new();
    for (name, value) in form_urlencoded::parse(query.as_bytes()) {
        if !PARAMETERS.contains(&&*name) {
            return Err(Problem::bad_request(format!(
                "unknown parameter {name:?}; a query has {}",
                PARAMETERS.join(", ")
            )));
        }
        if given.insert(name.clone(), value).is_some() {
            return Err(Problem::bad_request(format!("{name} is given twice")));
        }
    }
    let [prefix, from, to, descending, limit, cursor] =
        PARAMETERS.map(|name| given.get(name).map(AsRef::<str>::as_ref));
    let Ok(limit @ 1..=LIMIT_MAX) = limit.map_or(Ok(LIMIT_DEFAULT), str::parse) else {
        return Err(Problem::bad_request(format!("limit must be 1 to {LIMIT_MAX}")));
    };
    let is_descending = descending
        .map_or(Ok(false), str::parse)
        .map_err(|_| Problem::bad_request("descending must be true or false"))?;
    let start = cursor.map(|cursor| {
        let key =
            BASE64_URL_SAFE_NO_PAD.decode(cursor).ok().and_then(|json| parse_item(&json).ok());
        key.ok_or_else(|| Problem::bad_request("cursor is not that of an earlier page"))
    });
    let (start, mut placeholders) = (start.transpose()?, Placeholders::default());
    let mut terms =
        Vec::from_iter(key.iter().map(|(name, value)| placeholders.equals(name, Some(value))));
    if prefix.or(from).or(to).is_some() {
        let sort_key = route
            .key
            .get(1)
            .ok_or_else(|| Problem::bad_request("beginsWith, from and to need a sort key"))?;
        let name = placeholders.name(sort_key);
        let mut value =
            |text| route.key_value(sort_key, text).map(|value| placeholders.value(value));
        terms.push(match (prefix, from, to) {
            (Some(prefix), None, None) => format!("begins_with({name}, {})", value(prefix)?),
            (None, Some(from), Some(to)) => {
                format!("{name} BETWEEN {} AND {}", value(from)?, value(to)?)
            }
            (None, Some(from), None) => format!("{name} >= {}", value(from)?),
            (None, None, Some(to)) => format!("{name} <= {}", value(to)?),
            _ => return Err(Problem::bad_request("beginsWith excludes from and to")),
        });
    }
    let projection = route.shown().map(|names| placeholders.projection(names));
    Ok(placeholders.request(&route.table, |request| {
        request.optional_text("ProjectionExpression", projection.as_deref());
        request.optional_text("IndexName", route.index.as_deref());
        request.text("KeyConditionExpression", &terms.join(" AND "));
        request.optional_boolean("ConsistentRead", Some(route.index.is_none()));
        request.optional_boolean("ScanIndexForward", Some(!is_descending));
        request.optional_item("ExclusiveStartKey", start.as_ref());
        request.whole("Limit", limit);
    }))
}
