//! The constraints of the service's model. All broken ones are reported together, in the service's words.

use std::collections::BTreeMap;
use std::fmt::Display;

use crate::error::ApiError;
use crate::limits;
use crate::operations::data_wire::DataWire;
use crate::operations::name::Operation;
use crate::operations::parameters::{Parameter, ReturnConsumedCapacity};
use crate::table;
use crate::wording::{self, Wording};

/// The pattern of table and index names, as errors quote it.
const NAME_PATTERN: &str = "regular expression pattern: [a-zA-Z0-9_.-]+";

/// The broken constraints of a request, in the order in which they were found.
#[derive(Default)]
pub(crate) struct Constraints {
    broken: Vec<Broken>,
}

struct Broken {
    text: String,
    /// Another text for the same mistake, if it has one. The current wording uses it when nothing else is wrong with
    /// the request, because the service checks some members after all others, by other rules.
    alone: Option<String>,
}

impl Constraints {
    /// Adds a constraint if a required member is absent.
    pub(crate) fn require<T>(&mut self, path: &str, value: Option<&T>) {
        if value.is_none() {
            self.add_null(path);
        }
    }

    /// Adds the constraint for a required member that is absent.
    pub(crate) fn add_null(&mut self, path: &str) {
        self.push(format!(
            "Value null at '{path}' failed to satisfy constraint: Member must not be null"
        ));
    }

    /// Adds the constraint for a member that breaks `rule`, which is the text after "Member must".
    pub(crate) fn add(&mut self, path: &str, value: impl Display, rule: &str) {
        self.push(format!(
            "Value '{value}' at '{path}' failed to satisfy constraint: Member must {rule}"
        ));
    }

    fn push(&mut self, text: String) {
        self.broken.push(Broken { text, alone: None });
    }

    /// As [`Constraints::add`], but when nothing else is wrong, the current wording calls the member `member` and
    /// does not show its value.
    pub(crate) fn add_unshown(&mut self, path: &str, value: &str, rule: &str, member: &str) {
        self.add(path, value, rule);
        self.word_alone(format!(
            "Value at '{member}' failed to satisfy constraint: Member must {rule}"
        ));
    }

    fn word_alone(&mut self, text: String) {
        if let Some(last) = self.broken.last_mut() {
            last.alone = Some(text);
        }
    }

    /// Checks a word from a closed set; `words` is the set as errors list it. `None` if the word is absent or not in
    /// the set.
    pub(crate) fn word<T>(
        &mut self,
        path: &str,
        value: Option<&str>,
        words: &str,
        from_name: fn(&str) -> Option<T>,
    ) -> Option<T> {
        let value = value?;
        let found = from_name(value);
        if found.is_none() {
            self.add(path, value, &format!("satisfy enum value set: {words}"));
        }
        found
    }

    /// As [`Constraints::word`], for the words that requests on items choose from.
    pub(crate) fn parameter<P: Parameter>(&mut self, path: &str, value: Option<&str>) -> Option<P> {
        let found = self.word(path, value, P::WORDS, P::from_name);
        if let (Some(_), None, Some(words)) = (value, &found, P::WORDS_ALONE) {
            self.word_alone(format!(
                "Failed to satisfy constraint: Member must satisfy enum value set: {words}"
            ));
        }
        found
    }

    /// As [`Constraints::parameter`], with a default for an absent word.
    pub(crate) fn word_or_default<P: Parameter + Default>(
        &mut self,
        path: &str,
        value: Option<&str>,
    ) -> P {
        self.parameter(path, value).unwrap_or_default()
    }

    /// `ReturnConsumedCapacity` of an operation on items.
    pub(crate) fn capacity(&mut self, wire: &DataWire) -> ReturnConsumedCapacity {
        self.word_or_default("returnConsumedCapacity", wire.return_consumed_capacity.as_deref())
    }

    /// `TableName` of an operation on items.
    pub(crate) fn item_table(&mut self, wire: &mut DataWire) -> String {
        self.table_name(wire.table_name.take(), 1)
    }

    /// `TableName` and `ReturnConsumedCapacity`, whose order depends on the wording.
    pub(crate) fn table_and_capacity(
        &mut self,
        wire: &mut DataWire,
    ) -> (String, ReturnConsumedCapacity) {
        match wording::chosen() {
            Wording::Classic => {
                let table_name = self.item_table(wire);
                (table_name, self.capacity(wire))
            }
            Wording::Current => {
                let capacity = self.capacity(wire);
                (self.item_table(wire), capacity)
            }
        }
    }

    /// Checks the bounds of a number.
    pub(crate) fn range(&mut self, path: &str, value: Option<i64>, min: i64, max: i64) {
        if let Some(value) = value {
            if value < min {
                self.add(path, value, &format!("have value greater than or equal to {min}"));
            } else if value > max {
                self.add(path, value, &format!("have value less than or equal to {max}"));
            }
        }
    }

    /// Checks the name of an index, or of a table in a member that does not accept an ARN.
    pub(crate) fn name(&mut self, path: &str, value: Option<&str>) {
        let Some(value) = value else { return };
        if !table::is_name(value) {
            self.add(path, value, &format!("satisfy {NAME_PATTERN}"));
        }
        self.length(path, value, limits::TABLE_NAME_LENGTH_MIN, limits::TABLE_NAME_LENGTH_MAX);
    }

    /// Checks the table of an action of a transaction, which is a name or an ARN.
    pub(crate) fn action_table(&mut self, path: &str, value: Option<&str>) {
        match value {
            None => self.add_null(path),
            Some(value) => self.table(path, value, 1),
        }
    }

    /// Checks `TableName`, as [`Constraints::table`].
    pub(crate) fn table_name(&mut self, value: Option<String>, length_min: usize) -> String {
        match &value {
            None => self.add_null("tableName"),
            Some(value) => self.table("tableName", value, length_min),
        }
        value.unwrap_or_default()
    }

    /// Checks the name or ARN of a table. In the current wording, the error for an empty name says that it is shorter
    /// than `length_min`, which is 1 or 3.
    pub(crate) fn table(&mut self, path: &str, value: &str, length_min: usize) {
        if value.starts_with("arn:") {
            self.table_arn(path, value);
        } else if wording::chosen() == Wording::Classic {
            self.name(path, Some(value));
        } else if !value.is_empty() && !table::is_name(value) {
            self.add(path, value, &format!("satisfy {NAME_PATTERN}"));
        } else {
            let min = match value.is_empty() {
                true => length_min,
                false => limits::TABLE_NAME_LENGTH_MIN,
            };
            self.length(path, value, min, limits::TABLE_NAME_LENGTH_MAX);
        }
    }

    fn table_arn(&mut self, path: &str, value: &str) {
        let (min, max) = (limits::TABLE_NAME_LENGTH_MIN, limits::TABLE_NAME_LENGTH_MAX);
        if value.len() > limits::TABLE_ARN_LENGTH_MAX {
            self.length(path, value, 1, limits::TABLE_ARN_LENGTH_MAX);
        } else if !table::is_resource_arn(value) {
            self.push(format!(
                "Value '{value}' at '{path}' failed to satisfy constraint: Valid ARN format is \
                 'arn:<awsPartition>:<vendor>:<region>:<subscriber>:resourceType/resourceName', where \
                 Resource name must have length less than or equal to {max}, Resource name must have \
                 length greater than or equal to {min}, Resource name must satisfy {NAME_PATTERN}"
            ));
        }
    }

    /// Checks the tables of a batch: there must be 1 to `tables_max`. `show` writes them as the errors of the current
    /// wording do.
    ///
    /// # Errors
    /// A batch without tables is reported before all broken constraints.
    pub(crate) fn batch_tables<T>(
        &mut self,
        tables: Option<BTreeMap<String, T>>,
        operation: Operation,
        tables_max: usize,
        show: fn(&BTreeMap<String, T>) -> String,
    ) -> Result<BTreeMap<String, T>, ApiError> {
        let path = "requestItems";
        let is_given = tables.is_some();
        let tables = tables.unwrap_or_default();
        let wording = wording::chosen();
        let is_constraint =
            is_given && operation == Operation::BatchGetItem && wording == Wording::Current;
        if tables.is_empty() && !is_constraint {
            return Err(ApiError::validation(format!(
                "{}{}",
                wording::BATCH_OF_NOTHING,
                operation.as_str()
            )));
        }
        if tables.is_empty() {
            let rule = "have length greater than or equal to 1";
            self.add_unshown(path, "{}", rule, "RequestItems");
        } else if tables.len() > tables_max {
            let rule = format!("have length less than or equal to {tables_max}");
            self.add(path, "{...}", &rule);
        }
        let (min, max) = (limits::TABLE_NAME_LENGTH_MIN, limits::TABLE_NAME_LENGTH_MAX);
        let is_broken = |reference: &&String| match reference.starts_with("arn:") {
            true => !table::is_resource_arn(reference),
            false => !table::is_table_name(reference),
        };
        if let Some(name) = tables.keys().find(is_broken) {
            let shown = match wording {
                Wording::Classic => format!("{{{name}=...}}"),
                Wording::Current => show(&tables),
            };
            self.push(format!(
                "Value '{shown}' at '{path}' failed to satisfy constraint: Map keys must satisfy \
                 constraint: [Member must have length less than or equal to {max}, Member must have \
                 length greater than or equal to {min}, Member must satisfy {NAME_PATTERN}]"
            ));
        }
        Ok(tables)
    }

    /// Checks that a transaction has 1 to 100 actions.
    pub(crate) fn actions<T>(&mut self, actions: Option<&[T]>) {
        let (path, max) = ("transactItems", limits::TRANSACTION_ACTIONS_MAX);
        match actions {
            None => self.add_null(path),
            Some(actions) if actions.len() > max => {
                self.add_unshown(
                    path,
                    "[...]",
                    &format!("have length less than or equal to {max}"),
                    "TransactItems",
                );
            }
            Some(actions) => self.count(path, actions.len(), 1, max),
        }
    }

    /// Checks the length of a string, in characters.
    pub(crate) fn length(&mut self, path: &str, value: &str, min: usize, max: usize) {
        let length = value.chars().count();
        if length < min {
            self.add(path, value, &format!("have length greater than or equal to {min}"));
        } else if length > max {
            self.add(path, value, &format!("have length less than or equal to {max}"));
        }
    }

    /// Checks the length of a list. The error does not show its elements.
    pub(crate) fn count(&mut self, path: &str, count: usize, min: usize, max: usize) {
        if count < min {
            let rule = format!("have length greater than or equal to {min}");
            self.add(path, "[]", &rule);
        } else if count > max {
            let rule = format!("have length less than or equal to {max}");
            self.add(path, "[...]", &rule);
        }
    }

    /// As [`Constraints::finish`], for PutItem, UpdateItem and DeleteItem. In the current wording, they do not count the errors
    /// if only `ReturnConsumedCapacity` is wrong.
    pub(crate) fn finish_write(self, wire: &DataWire) -> Result<(), ApiError> {
        let capacity = wire.return_consumed_capacity.as_deref();
        let is_wrong = |word| <ReturnConsumedCapacity as Parameter>::from_name(word).is_none();
        match (&*self.broken, wording::chosen()) {
            ([only], Wording::Current) if capacity.is_some_and(is_wrong) => {
                Err(ApiError::validation(only.text.clone()))
            }
            _ => self.finish(),
        }
    }

    /// Reports all broken constraints as one error.
    pub(crate) fn finish(self) -> Result<(), ApiError> {
        let Some(first) = self.broken.first() else {
            return Ok(());
        };
        let all_alone = self.broken.iter().all(|broken| broken.alone.is_some());
        if let (Some(alone), true, Wording::Current) = (&first.alone, all_alone, wording::chosen())
        {
            return Err(ApiError::validation(format!("1 validation error detected: {alone}")));
        }
        let plural = if self.broken.len() > 1 { "s" } else { "" };
        let texts: Vec<&str> = self.broken.iter().map(|broken| &*broken.text).collect();
        Err(ApiError::validation(format!(
            "{} validation error{plural} detected: {}",
            texts.len(),
            texts.join("; ")
        )))
    }
}

/// The `TableName` of CreateTable, DescribeTable, UpdateTable and DeleteTable. They have their own text for a missing
/// name.
pub(crate) fn given_table_name(value: Option<String>) -> Result<String, ApiError> {
    value.ok_or_else(|| {
        ApiError::validation(
            "The parameter 'TableName' is required but was not present in the request",
        )
    })
}

/// Checks the token that makes a transaction repeatable. An illegal token is reported before everything else.
pub(crate) fn check_request_token(token: Option<&str>) -> Result<(), ApiError> {
    let length = token.map_or(1, |token| token.chars().count());
    let rule = match length {
        0 => "greater than or equal to 1".to_owned(),
        1..=limits::CLIENT_REQUEST_TOKEN_LENGTH_MAX => return Ok(()),
        _ => format!("less than or equal to {}", limits::CLIENT_REQUEST_TOKEN_LENGTH_MAX),
    };
    Err(ApiError::validation(format!(
        "1 validation error detected: Value at 'ClientRequestToken' failed to satisfy constraint: \
         Member must have length {rule}"
    )))
}

/// Checks that `AttributesToGet` has 1 to 255 names.
pub(crate) fn attributes_to_get(
    path: &str,
    attributes: Option<&[String]>,
    constraints: &mut Constraints,
) {
    const ATTRIBUTES_MAX: usize = 255;
    match attributes.map(<[String]>::len) {
        Some(0) => constraints.add(path, "[]", "have length greater than or equal to 1"),
        Some(count) if count > ATTRIBUTES_MAX => {
            let shown = attributes.unwrap_or_default().join(", ");
            let rule = format!("have length less than or equal to {ATTRIBUTES_MAX}");
            constraints.add(path, format_args!("[{shown}]"), &rule);
        }
        _ => {}
    }
}
