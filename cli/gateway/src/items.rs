//! GET, PUT, PATCH and DELETE of one item.
//!
//! Most writes are one call. One that compares an ETag or merges into a map first reads the item, and writes only if that is unchanged.

use axum::response::{IntoResponse as _, Response};
use http::StatusCode;
use http::header::{CONTENT_TYPE, ETAG};
use stator_client::Pause;
use stator_model::{AttributeValue, Item};

use crate::config::Route;
use crate::etag::{Preconditions, Tags, VERSION, etag_of, new_version};
use crate::expression::Placeholders;
use crate::problem::Problem;
use crate::session::Session;
use crate::values::{merge, stored, write_item};

const ATTEMPTS_MAX: usize = 6;
/// The most attributes that a condition compares, and that a patch changes. An expression has at most 300 operators.
pub(crate) const ATTRIBUTES_MAX: usize = 100;

/// A request on one item.
pub(crate) struct ItemRequest<'a> {
    pub(crate) session: &'a Session,
    pub(crate) route: &'a Route,
    pub(crate) key: Item,
    pub(crate) preconditions: Preconditions,
}

pub(crate) enum Write {
    Put(Item),
    Patch(Item),
    Delete,
}

/// What a write demands of the stored item.
enum Expected {
    Anything,
    Absent,
    Present,
    Unchanged(Item),
}

impl ItemRequest<'_> {
    pub(crate) async fn get(&self) -> Result<Response, Problem> {
        let item = self.read().await?.ok_or_else(not_found)?;
        self.preconditions.check_match(Some(&item))?;
        if self.preconditions.check_none_match(Some(&item)).is_err() {
            return Ok((StatusCode::NOT_MODIFIED, [(ETAG, etag_of(&item))]).into_response());
        }
        Ok(respond(item))
    }

    pub(crate) async fn write(&self, write: &Write) -> Result<Response, Problem> {
        let (without_read, mut pause) = (self.expected_without_read(write)?, Pause::default());
        for _ in 0..ATTEMPTS_MAX {
            let expected = match &without_read {
                Some(expected) => expected,
                None => {
                    let item = self.read().await?;
                    self.check(write, item.as_ref())?;
                    &item.map_or(Expected::Absent, Expected::Unchanged)
                }
            };
            match self.attempt(write, expected).await {
                Err(problem) if problem.status == StatusCode::PRECONDITION_FAILED => {}
                outcome => return outcome,
            }
            // The item is the opposite of what was expected, which names the failure.
            match without_read {
                Some(Expected::Absent) => self.check(write, Some(&self.key))?,
                Some(_) => self.check(write, None)?,
                None => pause.wait().await,
            }
        }
        Err(Problem::new(
            StatusCode::CONFLICT,
            "other requests keep changing the item; repeat the request",
        ))
    }

    /// Returns `None` if the write depends on the attributes of the stored item.
    fn expected_without_read(&self, write: &Write) -> Result<Option<Expected>, Problem> {
        Ok(match (write, &self.preconditions.if_match, &self.preconditions.if_none_match) {
            (Write::Patch(patch), ..) if patch.len() > ATTRIBUTES_MAX => {
                return Err(Problem::bad_request(format!(
                    "a patch has at most {ATTRIBUTES_MAX} top-level members; use PUT"
                )));
            }
            (Write::Patch(patch), ..) if maps_in(patch).next().is_some() => None,
            (Write::Patch(_), None, None) | (_, Some(Tags::Any), None) => Some(Expected::Present),
            (Write::Put(_) | Write::Delete, None, Some(Tags::Any)) => Some(Expected::Absent),
            (_, None, None) => Some(Expected::Anything),
            _ => None,
        })
    }

    fn check(&self, write: &Write, item: Option<&Item>) -> Result<(), Problem> {
        if matches!((write, item), (Write::Patch(_), None)) {
            return Err(not_found());
        }
        self.preconditions
            .check_match(item)
            .and_then(|()| self.preconditions.check_none_match(item))
    }

    async fn read(&self) -> Result<Option<Item>, Problem> {
        let request = Placeholders::default().request(&self.route.table, |request| {
            request.optional_item("Key", Some(&self.key));
            request.optional_boolean("ConsistentRead", Some(true));
        });
        self.session.call("GetItem", request).await?.item.as_deref().map(stored).transpose()
    }

    async fn attempt(&self, write: &Write, expected: &Expected) -> Result<Response, Problem> {
        let mut placeholders = Placeholders::default();
        let condition = self.condition(write, expected, &mut placeholders);
        let (operation, item, update) = match write {
            Write::Put(attributes) => ("PutItem", Some(self.whole(attributes)), None),
            Write::Patch(patch) => {
                ("UpdateItem", None, Some(update(patch, expected, &mut placeholders)))
            }
            Write::Delete => ("DeleteItem", None, None),
        };
        let request = placeholders.request(&self.route.table, |request| {
            request.optional_item("Item", item.as_ref());
            request.optional_item("Key", item.is_none().then_some(&self.key));
            request.optional_text("ConditionExpression", condition.as_deref());
            request.optional_text("UpdateExpression", update.as_deref());
            request.optional_text(
                "ReturnValues",
                update.as_ref().filter(|_| self.route.is_readable()).map(|_| "ALL_NEW"),
            );
        });
        let updated =
            self.session.call(operation, request).await?.item.as_deref().map(stored).transpose()?;
        Ok(item.or(updated).map_or_else(|| StatusCode::NO_CONTENT.into_response(), respond))
    }

    /// Returns the item that a PUT stores. A declared attribute has its type, or is absent.
    fn whole(&self, attributes: &Item) -> Item {
        let mut item = attributes.clone();
        item.retain(|name, value| {
            *value != AttributeValue::Null || !self.route.types.contains_key(name)
        });
        item.extend(self.key.clone());
        item.insert(VERSION.to_owned(), new_version());
        item
    }

    fn condition(
        &self,
        write: &Write,
        expected: &Expected,
        placeholders: &mut Placeholders,
    ) -> Option<String> {
        let (key, value) = self.key.first_key_value()?;
        let item = match expected {
            Expected::Anything => return None,
            Expected::Absent => return Some(placeholders.equals(key, None)),
            Expected::Present => return Some(placeholders.equals(key, Some(value))),
            Expected::Unchanged(item) => item,
        };
        let mut names = vec![key.as_str()];
        if let Write::Patch(patch) = write {
            names.extend(maps_in(patch));
        }
        if self.preconditions.if_match.is_some() || self.preconditions.if_none_match.is_some() {
            let others = item.keys().take(ATTRIBUTES_MAX.saturating_sub(names.len()));
            names.extend(others.map(String::as_str).chain([VERSION]));
        }
        Some(
            Vec::from_iter(names.into_iter().map(|name| placeholders.equals(name, item.get(name))))
                .join(" AND "),
        )
    }
}

/// Returns the attributes that a patch merges into, and does not replace.
fn maps_in(patch: &Item) -> impl Iterator<Item = &str> {
    patch
        .iter()
        .filter(|(_, value)| matches!(value, AttributeValue::M(_)))
        .map(|(name, _)| name.as_str())
}

fn update(patch: &Item, expected: &Expected, placeholders: &mut Placeholders) -> String {
    let (mut set, mut removed) =
        (vec![placeholders.equals(VERSION, Some(&new_version()))], Vec::new());
    for (name, change) in patch {
        let old =
            if let Expected::Unchanged(item) = expected { item.get(name).cloned() } else { None };
        match merge(old, change) {
            Some(value) => set.push(placeholders.equals(name, Some(&value))),
            None => removed.push(placeholders.name(name)),
        }
    }
    format!(
        "SET {}{}{}",
        set.join(","),
        if removed.is_empty() { "" } else { " REMOVE " },
        removed.join(",")
    )
}

fn respond(item: Item) -> Response {
    let (etag, mut body) = (etag_of(&item), Vec::new());
    write_item(item, &mut body);
    ([(CONTENT_TYPE, "application/json"), (ETAG, &etag)], body).into_response()
}

fn not_found() -> Problem {
    Problem::new(StatusCode::NOT_FOUND, "there is no item with this key")
}
