apiVersion: stator.dev/v1alpha1
kind: Table
metadata: {name: orders, namespace: shop}
spec:
  tableName: orders
  attributeDefinitions: [{attributeName: id, attributeType: S}]
  keySchema: [{attributeName: id, keyType: HASH}]
  billingMode: PAY_PER_REQUEST
  stator:
    access: [{serviceAccount: web, level: write}]
---
apiVersion: stator.dev/v1alpha1
kind: Table
metadata: {name: posts, namespace: blog}
spec:
  tableName: blog.posts
  attributeDefinitions: [{attributeName: id, attributeType: S}]
  keySchema: [{attributeName: id, keyType: HASH}]
  billingMode: PAY_PER_REQUEST
  stator:
    storageCluster: shop/default
    access: [{serviceAccount: web, level: write}]
