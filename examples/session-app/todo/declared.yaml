# The to-do page by manifests alone: the identity provider, the table, the users' role and the routes.
apiVersion: stator.dev/v1alpha1
kind: StorageCluster
metadata:
  name: default
spec:
  identityProviders:
    - url: https://login.example
      clientIDs: [todo]
---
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
kind: Role
metadata:
  name: todo-user
spec:
  assumeRolePolicyDocument: |
    {"Version": "2012-10-17", "Statement": [{
      "Effect": "Allow",
      "Principal": {"Federated": "arn:aws:iam::000000000000:oidc-provider/login.example"},
      "Action": "sts:AssumeRoleWithWebIdentity",
      "Condition": {"StringEquals": {"login.example:aud": "todo"}}
    }]}
  inlinePolicies:
    own-items: |
      {"Version": "2012-10-17", "Statement": [{
        "Effect": "Allow",
        "Action": ["dynamodb:GetItem", "dynamodb:Query", "dynamodb:PutItem", "dynamodb:UpdateItem", "dynamodb:DeleteItem"],
        "Resource": "arn:aws:dynamodb:*:*:table/todos",
        "Condition": {"ForAllValues:StringEquals": {"dynamodb:LeadingKeys": ["${login.example:sub}"]}}
      }]}
---
apiVersion: stator.dev/v1alpha1
kind: RestGateway
metadata:
  name: todo
spec:
  role: todo-user
  allowedOrigins: ["http://localhost:8080"]
  routes:
    - path: /todos
      table: todos
      methods: [GET, PUT, PATCH, DELETE]
      types: {title: S, done: BOOL}
