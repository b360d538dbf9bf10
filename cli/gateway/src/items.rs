//! GET, PUT, PATCH and DELETE of one item.
//!
//! Most writes are one call. One that compares an ETag first reads the item, and writes only if that is unchanged. One whose values could
//! be sets or binary values first reads their stored types.

use axum::response::{IntoResponse as _, Response};
use http::StatusCode;
use http::header::{CONTENT_TYPE, ETAG};
use stator_admission::Outcome;
use stator_client::Pause;
use stator_model::{AttributeValue, Item};

use crate::config::Route;
use crate::etag::{Preconditions, Tags, VERSION, etag_of, new_version};
use crate::expression::Placeholders;
use crate::problem::Problem;
use crate::session::Session;
use crate::update::{Update, has_maps, has_short_paths};
use crate::values::{stored, write_item};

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
#[derive(Clone, Copy, PartialEq, Eq)]
enum Expected {
    Anything,
    Absent,
    Present,
    /// As it was read.
    Unchanged,
}

impl ItemRequest<'_> {
    pub(crate) async fn get(&self) -> Result<Response, Problem> {
        let item = self.read().await?.ok_or_else(not_found)?;
        self.preconditions.check_match(Some(&item))?;
        if self.preconditions.check_none_match(Some(&item)).is_err() {
            return Ok((StatusCode::NOT_MODIFIED, [(ETAG, etag_of(&item))]).into_response());
        }
        Ok(respond(&item))
    }

    pub(crate) async fn write(&self, mut write: Write) -> Result<Response, Problem> {
        let (mut without_read, mut pause) = (self.expected_without_read(&write)?, Pause::default());
        for _ in 0..ATTEMPTS_MAX {
            let (expected, item) = match without_read {
                Some(Expected::Absent) => (Expected::Absent, None),
                Some(expected) => (expected, self.read_for_types(&write).await?),
                None => {
                    let item = self.read().await?;
                    self.check(&write, item.as_ref())?;
                    (if item.is_some() { Expected::Unchanged } else { Expected::Absent }, item)
                }
            };
            if let (Write::Put(body) | Write::Patch(body), Some(item)) = (&mut write, &item) {
                self.route.keep_types(body, item);
            }
            match self.attempt(&mut write, expected, item.as_ref()).await {
                Err(problem) if problem.status == StatusCode::PRECONDITION_FAILED => {}
                outcome => return outcome,
            }
            match (without_read.take(), &write) {
                (None, _) => pause.wait().await,
                // A map may be missing, which only a read can tell.
                (Some(_), Write::Patch(patch)) if has_maps(patch) => {}
                // The item is the opposite of what was expected, which names the failure.
                (Some(Expected::Absent), _) => self.check(&write, Some(&self.key))?,
                (Some(_), _) => self.check(&write, None)?,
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
            (Write::Patch(patch), ..) if has_maps(patch) && !has_short_paths(patch) => None,
            (Write::Patch(_), None, None) | (_, Some(Tags::Any), None) => Some(Expected::Present),
            (Write::Put(_) | Write::Delete, None, Some(Tags::Any)) => Some(Expected::Absent),
            (_, None, None) => Some(Expected::Anything),
            _ => None,
        })
    }

    /// Reads the item if the caller may have got its values from there. A caller who may not read has not.
    async fn read_for_types(&self, write: &Write) -> Result<Option<Item>, Problem> {
        let (Write::Put(body) | Write::Patch(body)) = write else { return Ok(None) };
        if !self.route.is_readable() || !self.route.has_ambiguous_values(body) {
            return Ok(None);
        }
        match self.read().await {
            Err(problem) if problem.status == StatusCode::FORBIDDEN => Ok(None),
            read => read,
        }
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
        let mut placeholders = Placeholders::default();
        let projection =
            self.route.shown().map(|names| placeholders.projection(names.chain([VERSION])));
        let request = placeholders.request(&self.route.table, |request| {
            request.optional_item("Key", Some(&self.key));
            request.optional_text("ProjectionExpression", projection.as_deref());
            request.optional_boolean("ConsistentRead", Some(true));
        });
        self.session.call("GetItem", request).await?.item.as_deref().map(stored).transpose()
    }

    /// `read` is the stored item, if it was read.
    async fn attempt(
        &self,
        write: &mut Write,
        expected: Expected,
        read: Option<&Item>,
    ) -> Result<Response, Problem> {
        let mut placeholders = Placeholders::default();
        let (operation, item, update) = match write {
            Write::Put(body) => {
                self.complete(body);
                match self.route.listed() {
                    None => ("PutItem", Some(&*body), None),
                    // PutItem would remove the attributes that the route hides.
                    Some(names) => (
                        "UpdateItem",
                        Some(&*body),
                        Some(Update::replacing(names, body, &mut placeholders)),
                    ),
                }
            }
            Write::Patch(patch) => {
                ("UpdateItem", None, Some(Update::of_patch(patch, read, &mut placeholders)))
            }
            Write::Delete => ("DeleteItem", None, None),
        };
        let mut terms = Vec::from_iter(update.iter().flat_map(|it| it.conditions.clone()));
        self.add_conditions(&mut terms, expected, read, &mut placeholders);
        let is_answered = item.is_none() && update.is_some() && self.route.is_readable();
        // A policy that limits the attributes must refuse ALL_NEW.
        let is_returned = is_answered && self.route.attributes.is_none();
        let request = placeholders.request(&self.route.table, |request| {
            let whole = item.filter(|_| update.is_none());
            request.optional_item("Item", whole);
            request.optional_item("Key", whole.is_none().then_some(&self.key));
            request.optional_text(
                "ConditionExpression",
                (!terms.is_empty()).then(|| terms.join(" AND ")).as_deref(),
            );
            request.optional_text(
                "UpdateExpression",
                update.as_ref().map(Update::expression).as_deref(),
            );
            request.optional_text("ReturnValues", is_returned.then_some("ALL_NEW"));
        });
        let returned = self.session.call(operation, request).await?.item;
        let updated = match returned {
            Some(json) => Some(stored(&json)?),
            None if is_answered => Some(self.read_after_write().await?),
            None => None,
        };
        Ok(item
            .or(updated.as_ref())
            .map_or_else(|| StatusCode::NO_CONTENT.into_response(), respond))
    }

    async fn read_after_write(&self) -> Result<Item, Problem> {
        self.read().await.and_then(|item| item.ok_or_else(not_found)).map_err(|problem| {
            Problem::new(
                problem.status,
                format!("the patch was applied, but then: {}", problem.detail),
            )
        })
    }

    /// Makes a body the item that a PUT stores. A declared attribute has its type, or is absent.
    fn complete(&self, item: &mut Item) {
        item.retain(|name, value| {
            *value != AttributeValue::Null || !self.route.types.contains_key(name)
        });
        item.extend(self.key.clone());
        item.insert(VERSION.to_owned(), new_version());
    }

    fn add_conditions(
        &self,
        terms: &mut Vec<String>,
        expected: Expected,
        read: Option<&Item>,
        placeholders: &mut Placeholders,
    ) {
        let Some((key, value)) = self.key.first_key_value() else { return };
        if expected != Expected::Anything {
            terms.push(
                placeholders.equals(key, Some(value).filter(|_| expected != Expected::Absent)),
            );
        }
        let has_etags =
            self.preconditions.if_match.is_some() || self.preconditions.if_none_match.is_some();
        let Some(item) = read.filter(|_| has_etags && expected == Expected::Unchanged) else {
            return;
        };
        let names = match self.route.listed() {
            Some(listed) => Vec::from_iter(listed),
            None => Vec::from_iter(item.keys().map(String::as_str)),
        };
        let names =
            names.into_iter().take(ATTRIBUTES_MAX.saturating_sub(terms.len())).chain([VERSION]);
        terms.extend(names.map(|name| placeholders.equals(name, item.get(name))));
    }
}

fn respond(item: &Item) -> Response {
    let (etag, mut body) = (etag_of(item), Vec::new());
    write_item(item, &mut body);
    ([(CONTENT_TYPE, "application/json"), (ETAG, &etag)], body).into_response()
}

fn not_found() -> Problem {
    let problem = Problem::new(StatusCode::NOT_FOUND, "there is no item with this key");
    Problem { outcome: Outcome::Answered, ..problem }
}
