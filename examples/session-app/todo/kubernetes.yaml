# The table and the routes of the to-do page. docs/how-to/serve-rest-routes.md creates the role.
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: todos
spec:
  tableName: todos
  attributeDefinitions: [{attributeName: owner, attributeType: S}, {attributeName: id, attributeType: S}]
  keySchema: [{attributeName: owner, keyType: HASH}, {attributeName: id, keyType: RANGE}]
  billingMode: PAY_PER_REQUEST
---
apiVersion: stator.dev/v1alpha1
kind: RestGateway
metadata:
  name: todo
spec:
  roleArn: arn:aws:iam::000000000000:role/todo-user
  allowedOrigins: ["http://localhost:8080"]
  routes:
    - path: /todos
      table: todos
      methods: [GET, PUT, PATCH, DELETE]
      types: {title: S, done: BOOL}
