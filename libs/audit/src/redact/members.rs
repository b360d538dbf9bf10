//! The members that may be logged.

use std::collections::BTreeSet;
use std::sync::LazyLock;

/// Requests of the `DynamoDB` API. Expressions and CSV headers describe items, so they are absent.
const DYNAMODB_REQUESTS: &str = "\
    attributeDefinitions attributeName attributeType backupArn backupName backupType billingMode \
    billingModeOverride bulkOperationArn clientToken confirmRemoveSelfResourceAccess \
    contributorInsightsAction create delete deletionProtectionEnabled dimensions \
    disassociate disassociationMode disassociationProtectionEnabled \
    distanceFunction enabled exclusiveStartBackupArn exclusiveStartShardId \
    exclusiveStartStreamArn exclusiveStartTableName expectedRevisionId exportArn exportFormat \
    exportFromTime exportTime exportToTime exportType exportViewType \
    globalSecondaryIndexOverride globalSecondaryIndexUpdates globalSecondaryIndexes \
    globalTableName importArn incrementalExportSpecification indexName inputCompressionType \
    inputFormat inputS3Configuration kMSMasterKeyId key keySchema keyType limit \
    localSecondaryIndexOverride localSecondaryIndexes maxReadRequestUnits maxResults \
    maxWriteRequestUnits multiRegionConsistency onDemandThroughput onDemandThroughputOverride \
    outputS3Configuration pageSize pointInTimeRecoveryEnabled pointInTimeRecoverySpecification \
    policy projection projectionType provisionedThroughput provisionedThroughputOverride \
    readCapacityUnits readUnitsPerSecond recoveryPeriodInDays regionName replicaUpdates \
    replicationGroup resourceArn resourcePolicy restoreDateTime s3Bucket s3BucketOwner \
    s3BucketSource s3KeyPrefix s3Prefix s3SseAlgorithm s3SseKmsKeyId sSESpecification \
    sSESpecificationOverride sSEType sequenceNumber shardId shardIteratorType sourceTableArn \
    sourceTableName streamArn streamEnabled streamSpecification streamViewType tableArn \
    tableClass tableClassOverride tableCreationParameters tableName tagKeys tags targetTableName \
    timeToLiveSpecification update useLatestRestorableTime value vectorIndexUpdates \
    vectorIndexes warmThroughput writeCapacityUnits writeUnitsPerSecond";

/// What the responses add.
const DYNAMODB_RESPONSES: &str = "\
    backupCreationDateTime backupDescription backupDetails backupStatus billingModeSummary \
    continuousBackupsDescription continuousBackupsStatus creationDateTime exportDescription \
    exportStatus globalTableDescription globalTableStatus importStatus importTableDescription \
    indexArn indexStatus itemCount kMSMasterKeyArn latestStreamArn \
    pointInTimeRecoveryDescription pointInTimeRecoveryStatus replicaStatus replicas \
    restoreSummary revisionId sSEDescription sourceBackupArn sourceTableDetails status \
    tableDescription tableId tableSizeBytes tableStatus";

/// Secret keys, tokens and external ids are absent.
const IAM_AND_STS: &str = "\
    accessKey accessKeyId account action actionNames arn assumeRolePolicyDocument assumedRoleId \
    assumedRoleUser audience clientID clientIDList createDate credentials defaultVersionId \
    description durationSeconds expiration group groupId groupName isDefaultVersion maxItems \
    maxSessionDuration newGroupName newPath newUserName openIDConnectProviderArn path \
    pathPrefix permissionsBoundary permissionsBoundaryArn policyArn policyArns policyDocument \
    policyId policyName policySourceArn policyVersion provider resourceArns role roleArn roleId \
    roleName roleSessionName scope setAsDefault sourceIdentity subjectFromWebIdentityToken \
    thumbprintList transitiveTagKeys url user userId userName version versionId";

/// Application Auto Scaling, and the auto scaling of replicas.
const AUTO_SCALING: &str = "\
    autoScalingDisabled disableScaleIn dynamicScalingInSuspended dynamicScalingOutSuspended \
    endTime maxCapacity maximumUnits minCapacity minimumUnits policyARN policyNames policyType \
    predefinedMetricSpecification predefinedMetricType provisionedReadCapacityAutoScalingUpdate \
    provisionedWriteCapacityAutoScalingUpdate replicaGlobalSecondaryIndexUpdates \
    replicaProvisionedReadCapacityAutoScalingUpdate resourceARN resourceId resourceIds roleARN \
    scalableDimension scalableTargetARN scalableTargetAction scaleInCooldown scaleOutCooldown \
    scalingPolicyUpdate schedule scheduledActionName scheduledActionNames \
    scheduledScalingSuspended serviceNamespace startTime suspendedState \
    targetTrackingScalingPolicyConfiguration targetValue timezone";

/// Certificates and free text, such as warnings, are absent.
const ADMIN: &str = "\
    address compare demandedFormatLevel discard discarded formatLevel incarnation isLeaving \
    keepItems kept level location merge method movedLeaders name node nodeId nodes overrides \
    region regions source state table tables";

/// Scalars at the top level of a data call.
pub(super) const DATA: [&str; 10] = [
    "ConsistentRead",
    "IndexName",
    "Limit",
    "ReturnValues",
    "ReturnValuesOnConditionCheckFailure",
    "ScanIndexForward",
    "Segment",
    "Select",
    "TableName",
    "TotalSegments",
];

/// Members at any depth of a management call.
pub(super) static MANAGEMENT: LazyLock<BTreeSet<&str>> = LazyLock::new(|| {
    [DYNAMODB_REQUESTS, DYNAMODB_RESPONSES, IAM_AND_STS, AUTO_SCALING, ADMIN]
        .into_iter()
        .flat_map(str::split_whitespace)
        .collect()
});
