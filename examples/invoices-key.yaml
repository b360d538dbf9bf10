# A key for the items of invoices.yaml. The operator writes it into the Secret `invoices-key`.
apiVersion: stator.dev/v1alpha1
kind: AccessKey
metadata:
  name: invoices-key
spec:
  inlinePolicies:
    items: |
      {
        "Version": "2012-10-17",
        "Statement": [{
          "Effect": "Allow",
          "Action": ["dynamodb:*Item", "dynamodb:Query", "dynamodb:Scan"],
          "Resource": "arn:aws:dynamodb:*:*:table/invoices"
        }]
      }
