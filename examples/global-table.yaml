# One table in two Regions. Apply it in both, and pair them: docs/how-to/global-tables-kubernetes.md
apiVersion: stator.dev/v1alpha1
kind: GlobalTable
metadata:
  name: orders
spec:
  globalTableName: orders
  replicationGroup:
    - regionName: berlin-1
    - regionName: paris-1
  stator:
    # To try both Regions in one namespace, which needs no pairing:
    # localRegions: [berlin-1, paris-1]
    table:
      tableName: orders
      attributeDefinitions:
        - {attributeName: customerId, attributeType: S}
        - {attributeName: orderId, attributeType: S}
      keySchema:
        - {attributeName: customerId, keyType: HASH}
        - {attributeName: orderId, keyType: RANGE}
      billingMode: PAY_PER_REQUEST
