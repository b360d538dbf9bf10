apiVersion: v2
name: stator
description: DynamoDB-compatible tables on Kubernetes - the operator, its custom resources and the defaults of storage and cache clusters.
type: application
# The custom resource definitions use CEL functions and field selectors that Kubernetes has since 1.30.
kubeVersion: ">=1.30.0-0"
version: 0.6.0
appVersion: "0.6.0"
keywords: [dynamodb, dax, database, operator]
