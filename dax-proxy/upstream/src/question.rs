//! Questions that a sidecar or a command asks a cache node, in the form of a DynamoDB request.

use http::{HeaderMap, HeaderName, HeaderValue};

const QUESTION_HEADER: HeaderName = HeaderName::from_static("x-stator-question");

/// Marks a DynamoDB request that the node does not execute.
#[derive(Clone, Copy)]
pub enum Question {
    /// On a read. The answer is a permit.
    Permit,
    /// On DescribeTable. The answer has only id, key schema and TTL attribute, and any right on the table is enough.
    Schema,
    /// On GetItem or DescribeTable, from `dax-proxy invalidate`. The node drops the item or the table.
    Invalidate,
}

impl Question {
    pub fn of(headers: &HeaderMap) -> Option<Self> {
        let text = headers.get(QUESTION_HEADER)?;
        [Self::Permit, Self::Schema, Self::Invalidate]
            .into_iter()
            .find(|question| text == question.as_str())
    }

    pub fn insert_into(self, headers: &mut HeaderMap) {
        headers.insert(QUESTION_HEADER, HeaderValue::from_static(self.as_str()));
    }

    fn as_str(self) -> &'static str {
        match self {
            Self::Permit => "permit",
            Self::Schema => "schema",
            Self::Invalidate => "invalidate",
        }
    }
}
