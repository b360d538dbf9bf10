//! The methods of the protocol (docs/internals/dax-protocol.md, "Request"), and why a connection may not use them.

use stator_model::Operation;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// Has no answer.
    AuthorizeConnection,
    Endpoints,
    DefineKeySchema,
    DefineAttributeListId,
    DefineAttributeList,
    GetItem,
    PutItem,
    DeleteItem,
    UpdateItem,
    Query,
    Scan,
    BatchGetItem,
    BatchWriteItem,
    TransactGetItems,
    TransactWriteItems,
}

/// Method, its id in the protocol, and its number of arguments.
const METHODS: [(Method, i32, usize); 15] = [
    (Method::AuthorizeConnection, 1_489_122_155, 5),
    (Method::Endpoints, 455_855_874, 0),
    (Method::DefineKeySchema, -742_646_399, 1),
    (Method::DefineAttributeListId, -1_230_579_644, 1),
    (Method::DefineAttributeList, 670_678_385, 1),
    (Method::GetItem, 263_244_906, 3),
    (Method::PutItem, -2_106_490_455, 4),
    (Method::DeleteItem, 1_013_539_361, 3),
    (Method::UpdateItem, 1_425_579_023, 3),
    (Method::Query, -931_250_863, 3),
    (Method::Scan, -1_875_390_620, 2),
    (Method::BatchGetItem, -697_851_100, 2),
    (Method::BatchWriteItem, 116_217_951, 2),
    (Method::TransactGetItems, 1_866_287_579, 4),
    (Method::TransactWriteItems, -1_160_037_738, 9),
];

impl Method {
    /// `None` for ids that no client sends.
    pub fn from_id(id: i128) -> Option<Self> {
        let (method, ..) = METHODS.iter().find(|(_, of, _)| i128::from(*of) == id)?;
        Some(*method)
    }

    /// Number of arguments of a request.
    pub(super) fn arguments(self) -> usize {
        METHODS.iter().find(|(method, ..)| *method == self).map_or(0, |(.., arguments)| *arguments)
    }

    /// Number of items after the empty array in an answer without an error
    /// (docs/internals/dax-protocol.md, "Response").
    pub(super) fn answers(self) -> usize {
        match self {
            Self::BatchGetItem => 2,
            Self::BatchWriteItem => 3,
            _ => 1,
        }
    }

    /// The operation of the DynamoDB API; `None` for methods that only this protocol has.
    pub fn operation(self) -> Option<Operation> {
        Some(match self {
            Self::AuthorizeConnection
            | Self::Endpoints
            | Self::DefineKeySchema
            | Self::DefineAttributeListId
            | Self::DefineAttributeList => return None,
            Self::GetItem => Operation::GetItem,
            Self::PutItem => Operation::PutItem,
            Self::DeleteItem => Operation::DeleteItem,
            Self::UpdateItem => Operation::UpdateItem,
            Self::Query => Operation::Query,
            Self::Scan => Operation::Scan,
            Self::BatchGetItem => Operation::BatchGetItem,
            Self::BatchWriteItem => Operation::BatchWriteItem,
            Self::TransactGetItems => Operation::TransactGetItems,
            Self::TransactWriteItems => Operation::TransactWriteItems,
        })
    }
}

/// Why a connection is not authorised. Clients act on the third code of the answer
/// (docs/internals/dax-protocol.md, "Failure").
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthFailure {
    /// There is no signature, or it is too old, or the client's clock is off. The client authorises again and retries.
    Missing,
    /// The key is unknown, or the signature is wrong. The client does not retry.
    Wrong,
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// The id of the method with this index in the table.
    pub(crate) fn id(place: usize) -> i32 {
        METHODS[place].1
    }

    #[test]
    fn every_method_has_its_id_and_arguments() {
        for (method, id, arguments) in METHODS {
            assert_eq!(Method::from_id(id.into()), Some(method));
            assert_eq!(method.arguments(), arguments);
        }
        assert_eq!(Method::from_id(785_068_263), None);
    }
}
