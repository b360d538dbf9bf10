//! The operations of DynamoDB and DynamoDB Streams, built or not, as one enum.
//!
//! Both services dispatch on it: a `match` without a wildcard makes the compiler name the places that
//! carry out a new operation. Whether it is built stands below, in [`Operation::is_built`].
//!
//! Source: the public service models of DynamoDB (62 operations) and DynamoDB Streams (4).

use std::fmt;

use crate::error::ApiError;

/// The API that an operation belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    /// The API for tables and items, version 2012-08-10.
    DynamoDb,
    /// The API that reads the change streams of tables, version 2012-08-10.
    Streams,
}

impl Service {
    /// What the `X-Amz-Target` header has before the dot.
    pub const fn target_prefix(self) -> &'static str {
        match self {
            Service::DynamoDb => "DynamoDB_20120810",
            Service::Streams => "DynamoDBStreams_20120810",
        }
    }
}

macro_rules! operations {
    (dynamodb: $($name:ident)+; streams: $($stream:ident)+;) => {
        /// An operation of DynamoDB or DynamoDB Streams.
        #[expect(missing_docs, reason = "each variant is the operation of the same name in the API")]
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum Operation {
            $($name,)+
            $($stream,)+
        }

        impl Operation {
            /// Every operation of both APIs, those that this version refuses included.
            pub const ALL: &'static [Operation] =
                &[$(Operation::$name,)+ $(Operation::$stream,)+];

            /// The name in the API: `PutItem`.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Operation::$name => stringify!($name),)+
                    $(Operation::$stream => stringify!($stream),)+
                }
            }

            /// The action of the same name, as policies spell it: `dynamodb:PutItem`.
            ///
            /// Transactions and PartiQL need the actions of their parts instead.
            pub const fn action(self) -> &'static str {
                match self {
                    $(Operation::$name => concat!("dynamodb:", stringify!($name)),)+
                    $(Operation::$stream => concat!("dynamodb:", stringify!($stream)),)+
                }
            }

            /// The API that the operation belongs to.
            pub const fn service(self) -> Service {
                match self {
                    $(Operation::$name => Service::DynamoDb,)+
                    $(Operation::$stream => Service::Streams,)+
                }
            }

            /// Finds an operation by its name in the API, which is case-sensitive. No name is in both APIs.
            pub fn from_name(name: &str) -> Option<Operation> {
                match name {
                    $(stringify!($name) => Some(Operation::$name),)+
                    $(stringify!($stream) => Some(Operation::$stream),)+
                    _ => None,
                }
            }
        }
    };
}

operations! {
    dynamodb:
        BatchExecuteStatement
        BatchGetItem
        BatchWriteItem
        CancelBulkOperation
        CreateBackup
        CreateGlobalTable
        CreateTable
        DeleteBackup
        DeleteItem
        DeleteResourcePolicy
        DeleteTable
        DescribeBackup
        DescribeBulkOperation
        DescribeContinuousBackups
        DescribeContributorInsights
        DescribeEndpoints
        DescribeExport
        DescribeGlobalTable
        DescribeGlobalTableSettings
        DescribeImport
        DescribeKinesisStreamingDestination
        DescribeLimits
        DescribeTable
        DescribeTableReplicaAutoScaling
        DescribeTimeToLive
        DisableKinesisStreamingDestination
        EnableKinesisStreamingDestination
        ExecuteStatement
        ExecuteTransaction
        ExportTableToPointInTime
        GetItem
        GetResourcePolicy
        ImportTable
        ListBackups
        ListBulkOperations
        ListContributorInsights
        ListExports
        ListGlobalTables
        ListImports
        ListTables
        ListTagsOfResource
        PutItem
        PutResourcePolicy
        Query
        RestoreTableFromBackup
        RestoreTableToPointInTime
        Scan
        SearchVectors
        StartBulkPutItems
        TagResource
        TransactGetItems
        TransactWriteItems
        UntagResource
        UpdateContinuousBackups
        UpdateContributorInsights
        UpdateGlobalTable
        UpdateGlobalTableSettings
        UpdateItem
        UpdateKinesisStreamingDestination
        UpdateTable
        UpdateTableReplicaAutoScaling
        UpdateTimeToLive
    ;
    streams:
        DescribeStream
        GetRecords
        GetShardIterator
        ListStreams
    ;
}

impl Operation {
    /// Finds the operation of an `X-Amz-Target` header: prefix and name must match exactly, and the name
    /// must belong to the API of the prefix.
    pub fn from_target(target: &str) -> Option<Operation> {
        let (prefix, name) = target.split_once('.')?;
        Operation::from_name(name).filter(|operation| operation.target_prefix() == prefix)
    }

    /// The `X-Amz-Target` header of the operation: `DynamoDB_20120810.PutItem`.
    pub fn target(self) -> String {
        format!("{}.{}", self.target_prefix(), self.as_str())
    }

    /// What the `X-Amz-Target` header of the operation has before the dot.
    pub const fn target_prefix(self) -> &'static str {
        self.service().target_prefix()
    }

    /// Whether this version of the storage node executes the operation. It refuses the others as not
    /// supported.
    pub fn is_built(self) -> bool {
        matches!(
            self,
            Operation::CreateTable
                | Operation::UpdateTable
                | Operation::DescribeTable
                | Operation::ListTables
                | Operation::DeleteTable
                | Operation::PutItem
                | Operation::GetItem
                | Operation::UpdateItem
                | Operation::DeleteItem
                | Operation::Query
                | Operation::Scan
                | Operation::SearchVectors
                | Operation::BatchGetItem
                | Operation::BatchWriteItem
                | Operation::UpdateTimeToLive
                | Operation::DescribeTimeToLive
                | Operation::TagResource
                | Operation::UntagResource
                | Operation::ListTagsOfResource
                | Operation::DescribeLimits
                | Operation::DescribeEndpoints
                | Operation::UpdateContinuousBackups
                | Operation::DescribeContinuousBackups
                | Operation::UpdateContributorInsights
                | Operation::DescribeContributorInsights
                | Operation::ListContributorInsights
                | Operation::PutResourcePolicy
                | Operation::GetResourcePolicy
                | Operation::DeleteResourcePolicy
                | Operation::ListStreams
                | Operation::DescribeStream
                | Operation::GetShardIterator
                | Operation::GetRecords
                | Operation::ExecuteStatement
                | Operation::BatchExecuteStatement
                | Operation::ExecuteTransaction
                | Operation::TransactGetItems
                | Operation::TransactWriteItems
                | Operation::CreateBackup
                | Operation::DescribeBackup
                | Operation::ListBackups
                | Operation::DeleteBackup
                | Operation::RestoreTableFromBackup
                | Operation::RestoreTableToPointInTime
                | Operation::ExportTableToPointInTime
                | Operation::DescribeExport
                | Operation::ListExports
                | Operation::ImportTable
                | Operation::DescribeImport
                | Operation::ListImports
                | Operation::StartBulkPutItems
                | Operation::DescribeBulkOperation
                | Operation::ListBulkOperations
                | Operation::CancelBulkOperation
        )
    }

    /// The error for an operation that this version does not execute.
    pub fn not_supported(self) -> ApiError {
        ApiError::validation(format!(
            "The operation {} is not supported by this version",
            self.as_str()
        ))
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_of_the_service_is_known() {
        assert_eq!(Operation::ALL.len(), 62 + 4);
        for operation in Operation::ALL {
            assert_eq!(Operation::from_target(&operation.target()), Some(*operation));
            assert_eq!(Operation::from_name(operation.as_str()), Some(*operation));
        }
        assert_eq!(Operation::ALL.iter().filter(|operation| operation.is_built()).count(), 54);
    }

    #[test]
    fn other_targets_are_unknown() {
        for target in [
            "",
            "PutItem",
            "DynamoDB_20111205.PutItem",
            "DynamoDB_20120810.putItem",
            "DynamoDB_20120810.GetRecords",
            "DynamoDBStreams_20120810.PutItem",
            "DynamoDB_20120810.PutItem.",
        ] {
            assert_eq!(Operation::from_target(target), None, "{target}");
        }
    }
}
