# The table of docs/tutorials/kubernetes.md. All invoices of a customer share a partition key.
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: invoices
spec:
  tableName: invoices
  attributeDefinitions:
    - attributeName: customerId
      attributeType: S
    - attributeName: invoiceId
      attributeType: S
  keySchema:
    - attributeName: customerId
      keyType: HASH
    - attributeName: invoiceId
      keyType: RANGE
  billingMode: PAY_PER_REQUEST
