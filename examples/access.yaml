# Access to the table of orders.yaml beyond `spec.stator.access`: one policy, for a role and for a static key.
apiVersion: stator.dev/v1alpha1
kind: Policy
metadata:
  name: orders-of-ada
spec:
  policyDocument: |
    {
      "Version": "2012-10-17",
      "Statement": [{
        "Effect": "Allow",
        "Action": ["dynamodb:GetItem", "dynamodb:Query"],
        "Resource": "arn:aws:dynamodb:*:*:table/orders",
        "Condition": {"ForAllValues:StringEquals": {"dynamodb:LeadingKeys": ["ada"]}}
      }]
    }
---
# For pods with the annotations `stator.dev/identity: default` and `stator.dev/role: reports`.
apiVersion: stator.dev/v1alpha1
kind: Role
metadata:
  name: reports
spec:
  policyRefs:
    - from: {name: orders-of-ada}
  stator:
    serviceAccounts: [reports]
---
# The operator writes the key into the Secret `partner`.
apiVersion: stator.dev/v1alpha1
kind: AccessKey
metadata:
  name: partner
spec:
  policyRefs:
    - from: {name: orders-of-ada}
  rotateAfterDays: 90
