//! The texts of errors for which the service has had two wordings.
//!
//! Since the middle of 2026 the service uses new texts, Region by Region. They are the default. For clients that
//! match on the classic texts, a process can choose those at its start ([`choose`]). All nodes of a cluster should
//! choose the same wording, because some errors come from the node that leads a partition.

use std::fmt;
use std::str::FromStr;
use std::sync::atomic::{AtomicBool, Ordering};

/// The wording of a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Wording {
    /// The texts that the service used for years, and that many clients and emulators know.
    Classic,
    /// The texts that the service uses since 2026.
    #[default]
    Current,
}

impl FromStr for Wording {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Wording, &'static str> {
        match name {
            "classic" => Ok(Wording::Classic),
            "current" => Ok(Wording::Current),
            _ => Err("either classic or current"),
        }
    }
}

impl fmt::Display for Wording {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Wording::Classic => "classic",
            Wording::Current => "current",
        })
    }
}

static CLASSIC: AtomicBool = AtomicBool::new(false);

/// Chooses the wording of this process. Call it before the first request is answered.
pub fn choose(wording: Wording) {
    CLASSIC.store(wording == Wording::Classic, Ordering::Relaxed);
}

/// The wording of this process. In unit tests, each thread has its own.
pub(crate) fn chosen() -> Wording {
    #[cfg(test)]
    if let Some(wording) = tests::OF_THREAD.get() {
        return wording;
    }
    match CLASSIC.load(Ordering::Relaxed) {
        true => Wording::Classic,
        false => Wording::Current,
    }
}

/// One text in both wordings, with `{name}` for each value that [`Text::fill`] puts in.
pub(crate) struct Text {
    classic: &'static str,
    current: &'static str,
}

/// The prefix that PutItem, UpdateItem and DeleteItem put before some texts (see
/// [`ValidationScope`](crate::error::ValidationScope)), and Query and Scan before some errors about `Select`.
pub(crate) const DETECTED: Text = Text { classic: "", current: "1 validation error detected: " };
/// A number that is an empty text.
pub(crate) const EMPTY_NUMBER: Text = Text {
    classic: "The parameter cannot be converted to a numeric value",
    current: "The parameter cannot be converted to a numeric value: ",
};
/// A member of a string set in the error that the set has duplicates.
pub(crate) const MEMBER_OF_DUPLICATES: Text = Text { classic: "{member}", current: "\"{member}\"" };
/// A number set with duplicates.
pub(crate) const DUPLICATE_NUMBERS: Text = Text {
    classic: "Input collection contains duplicates",
    current: "One or more parameter values were invalid: Input collection contains duplicates.",
};
/// An attribute whose name is empty.
pub(crate) const EMPTY_ATTRIBUTE_NAME: Text = Text {
    classic: "One or more parameter values were invalid: Attribute names must have a length between 1 and \
              65535 bytes",
    current: "Empty attribute name",
};
/// A value in `ExpressionAttributeValues` that breaks a rule. The error for a value without a type shows the key in
/// both wordings and does not use this text.
pub(crate) const PLACEHOLDER_VALUE: Text = Text {
    classic: "ExpressionAttributeValues contains invalid value: {text} for key {key}",
    current: "{text}",
};
/// `ExpressionAttributeValues` of a request without an expression; `are_null` names the expressions that it could have.
pub(crate) const VALUES_WITHOUT_EXPRESSION: Text = Text {
    classic: "ExpressionAttributeValues can only be specified when using expressions: {are_null}",
    current: "ExpressionAttributeValues can only be specified when using expressions",
};
/// `ConditionalOperator` without a map of conditions.
pub(crate) const CONDITIONAL_OPERATOR_ALONE: Text = Text {
    classic: "One or more parameter values were invalid: ConditionalOperator cannot be used without Filter \
              or Expected",
    current: "ConditionalOperator cannot be used without Filter or Expected",
};
/// `ConditionalOperator` beside a single condition.
pub(crate) const CONDITIONAL_OPERATOR_JOINS_NOTHING: Text = Text {
    classic: "One or more parameter values were invalid: ConditionalOperator can only be used when Filter or \
              Expected has two or more elements",
    current: "ConditionalOperator can only be used when Filter or Expected has two or more elements",
};
/// A batch without a table; the operation's name follows. In the current wording, an empty BatchGetItem breaks a
/// constraint instead.
pub(crate) const BATCH_OF_NOTHING: &str = "The requestItems parameter is required for ";
/// BatchGetItem with more than 100 keys of one table.
pub(crate) const BATCH_GET_KEYS: Text = Text {
    classic: "1 validation error detected: Value '[...]' at 'requestItems.{table}.member.keys' failed to \
              satisfy constraint: Member must have length less than or equal to 100",
    current: "1 validation error detected: Value at 'RequestItems.{table}.member.Keys' failed to \
              satisfy constraint: Member must have length less than or equal to 100",
};
/// UpdateTable that changes nothing.
pub(crate) const UPDATE_TABLE_OF_NOTHING: Text = Text {
    classic: "At least one of ProvisionedThroughput, BillingMode, UpdateStreamEnabled, \
              GlobalSecondaryIndexUpdates or SSESpecification or ReplicaUpdates is required",
    current: "At least one of ProvisionedThroughput, BillingMode, UpdateStreamEnabled, \
              GlobalSecondaryIndexUpdates, SSESpecification, ReplicaUpdates, \
              MultiAccountReplicaReady, ReplicaTransitRoleArn, MultiRegionConsistency, \
              DeletionProtectionEnabled, OnDemandThroughput, WarmThroughput or TableClass is required",
};
/// ADD or DELETE in an update expression with a value of the wrong type. The prefix of the expression stands before
/// the text.
pub(crate) const ACTION_OPERAND: Text = Text {
    classic: "Incorrect operand type for operator or function; operator: {operator}, operand type: \
              {type}",
    current: "Incorrect operand type for operator or function; operator: {operator}, operand type: \
              {type}, typeSet: ALLOWED_FOR_{operator}_OPERAND",
};
/// A condition that cannot be a key condition, whatever the table.
pub(crate) const NOT_A_KEY_CONDITION: Text =
    Text { classic: "{text}", current: "Invalid KeyConditionExpression: {text}" };
/// A function other than `begins_with` in a key condition.
pub(crate) const KEY_CONDITION_FUNCTION: Text = Text {
    classic: "Invalid operator used in KeyConditionExpression: {function}",
    current: "Invalid operator used in KeyConditionExpression",
};
/// Conditions on two attributes of a key that has only a partition key.
pub(crate) const KEY_CONDITION_WITHOUT_SORT_KEY: Text =
    Text { classic: "Query key condition not supported", current: TOO_MANY_KEY_CONDITIONS };
/// Conditions on more attributes than a key has.
pub(crate) const KEY_CONDITIONS_TOO_MANY: Text =
    Text { classic: "Conditions can be of length 1 or 2 only", current: TOO_MANY_KEY_CONDITIONS };
const TOO_MANY_KEY_CONDITIONS: &str = "The number of query conditions ({count}) exceeds the number of key attributes defined in the schema \
     ({keys})";
/// A Query with a start key, of a table without a sort key. Only the beginning of the service's current text is known.
pub(crate) const START_WITHOUT_SORT_KEY: Text = Text {
    classic: "The provided starting key is outside query boundaries based on provided conditions",
    current: "The provided exclusive start key is invalid: a query of a table without a sort key has \
              only one page",
};
/// A tag or a policy for a resource that is not an ARN.
pub(crate) const NOT_AN_ARN: Text = Text {
    classic: UNKNOWN_RESOURCE,
    current: "One or more parameter values were invalid: ARNs must start with 'arn:': {arn}",
};
/// A tag or a policy for the ARN of another service.
pub(crate) const ARN_OF_ANOTHER_SERVICE: Text = Text {
    classic: UNKNOWN_RESOURCE,
    current: "One or more parameter values were invalid: Provided Arn is not a DynamoDB resource arn: \
              {arn}",
};
/// GetResourcePolicy or DeleteResourcePolicy for the ARN of another service.
pub(crate) const POLICY_OF_ANOTHER_SERVICE: Text = Text {
    classic: UNKNOWN_RESOURCE,
    current: "One or more parameter values were invalid: Invalid resource Arn: {arn}",
};
/// A tag or a policy for an ARN that is neither a table's nor a stream's.
pub(crate) const ARN_OF_NO_TABLE: Text = Text {
    classic: UNKNOWN_RESOURCE,
    current: "One or more parameter values were invalid: Invalid resource arn provided, only table or \
              stream is accepted. Provided resource arn: {arn}",
};
/// Tags of a table that does not exist.
pub(crate) const TAGGED_RESOURCE_MISSING: Text = Text {
    classic: "Requested resource not found: ResourcArn: {arn} not found",
    current: "Requested resource not found: ResourceArn: {arn} not found",
};
const UNKNOWN_RESOURCE: &str = "Invalid TableArn: Invalid ResourceArn provided as input {arn}";

impl Text {
    /// The text in the wording of this process, with the values in the places of their names.
    pub(crate) fn fill(&self, values: &[(&str, &str)]) -> String {
        self.fill_in(chosen(), values)
    }

    /// Replaces the names in one pass, so that a value which looks like `{name}` stays as it is.
    fn fill_in(&self, wording: Wording, values: &[(&str, &str)]) -> String {
        let mut rest = match wording {
            Wording::Classic => self.classic,
            Wording::Current => self.current,
        };
        let mut text = String::with_capacity(rest.len());
        while let Some((before, behind)) = rest.split_once('{') {
            text.push_str(before);
            let (name, behind) = behind.split_once('}').unwrap_or((behind, ""));
            let value = values.iter().find(|(known, _)| *known == name);
            text.push_str(value.map_or("", |(_, value)| value));
            rest = behind;
        }
        text.push_str(rest);
        text
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::cell::Cell;

    use super::*;

    thread_local! {
        pub(super) static OF_THREAD: Cell<Option<Wording>> = const { Cell::new(None) };
    }

    /// Sets the wording for the test that calls this. Each test has a thread of its own.
    pub(crate) fn speak(wording: Wording) {
        OF_THREAD.set(Some(wording));
    }

    #[test]
    fn values_take_their_places_in_both_wordings() {
        let values = [("operator", "ADD"), ("type", "{operator}")];
        assert_eq!(
            ACTION_OPERAND.fill_in(Wording::Classic, &values),
            "Incorrect operand type for operator or function; operator: ADD, operand type: {operator}"
        );
        assert_eq!(
            ACTION_OPERAND.fill_in(Wording::Current, &values),
            "Incorrect operand type for operator or function; operator: ADD, operand type: {operator}, \
             typeSet: ALLOWED_FOR_ADD_OPERAND"
        );
    }

    #[test]
    fn wordings_are_chosen_by_name() {
        for wording in [Wording::Classic, Wording::Current] {
            assert_eq!(wording.to_string().parse(), Ok(wording));
        }
        assert!("modern".parse::<Wording>().is_err());
        // No test may choose for the whole process, because the others rely on the default.
        assert_eq!(chosen(), Wording::Current);
        speak(Wording::Classic);
        assert_eq!(chosen(), Wording::Classic);
    }
}
