//! The JSON of answers, written by hand where a tree of values would cost too much.

use bytes::Bytes;
use stator_model::error::ApiError;
use stator_model::operations::ReturnConsumedCapacity;
use stator_table::codec_json::attributes_to_json;

use super::consumed::Consumed;

/// A response body written member by member, with no tree in between.
pub(super) struct Body {
    out: Vec<u8>,
}

impl Body {
    /// An object without members yet; `capacity` bytes are reserved.
    pub(super) fn begin(capacity: usize) -> Self {
        let mut out = Vec::with_capacity(capacity + 16);
        out.push(b'{');
        Self { out }
    }

    /// Begins a member; the caller appends its value. `name` needs no escaping.
    pub(super) fn member(&mut self, name: &str) -> &mut Vec<u8> {
        if self.out.len() > 1 {
            self.out.push(b',');
        }
        self.out.push(b'"');
        self.out.extend_from_slice(name.as_bytes());
        self.out.extend_from_slice(b"\":");
        &mut self.out
    }

    pub(super) fn number(&mut self, name: &str, number: u64) {
        self.member(name).extend_from_slice(number.to_string().as_bytes());
    }

    /// An item from its stored or transported encoding.
    pub(super) fn encoded_item(&mut self, name: &str, attributes: &[u8]) -> Result<(), ApiError> {
        attributes_to_json(attributes, self.member(name))
            .map_err(|_| ApiError::internal("an item in an answer between nodes is damaged"))
    }

    /// `ConsumedCapacity`, if the caller asked for it.
    pub(super) fn capacity(&mut self, mode: ReturnConsumedCapacity, table: &str, units: f64) {
        if mode != ReturnConsumedCapacity::None {
            write_capacity(mode, table, units, self.member("ConsumedCapacity"));
        }
    }

    /// `ConsumedCapacity` with the arms of indexes, if the caller asked for it.
    pub(super) fn consumed(
        &mut self,
        mode: ReturnConsumedCapacity,
        table: &str,
        consumed: &Consumed,
    ) {
        if mode != ReturnConsumedCapacity::None {
            consumed.write(mode, table, self.member("ConsumedCapacity"));
        }
    }

    pub(super) fn end(mut self) -> Bytes {
        self.out.push(b'}');
        Bytes::from(self.out)
    }
}

/// Appends one report of consumed capacity.
pub(super) fn write_capacity(
    mode: ReturnConsumedCapacity,
    table: &str,
    units: f64,
    out: &mut Vec<u8>,
) {
    Consumed::of_table(units).write(mode, table, out);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bodies_are_written_member_by_member() {
        assert_eq!(&*Body::begin(0).end(), b"{}");
        let mut body = Body::begin(0);
        body.number("Count", 2);
        body.capacity(ReturnConsumedCapacity::Indexes, "T", 0.5);
        assert_eq!(
            &*body.end(),
            br#"{"Count":2,"ConsumedCapacity":{"TableName":"T","CapacityUnits":0.5,"Table":{"CapacityUnits":0.5}}}"#
        );
    }
}
