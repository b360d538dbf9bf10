# Keeps a copy of the Table `orders` in a bucket, as Parquet. The table needs a stream with new images.
apiVersion: v1
kind: Secret
metadata:
  name: lake
  labels: {stator.dev/worker-secret: "true"}
stringData: {AWS_ACCESS_KEY_ID: test, AWS_SECRET_ACCESS_KEY: secret}
---
apiVersion: stator.dev/v1alpha1
kind: Trigger
metadata:
  name: orders-lake
spec:
  table: orders
  target:
    files:
      url: s3://lake/tables
      endpoint: http://minio.minio.svc:9000
      credentialsSecretName: lake
      format: PARQUET
      # Keeps queries fast, and deletes the older history. Remove it to keep all versions.
      retireAfterSeconds: 300
      columns: [{name: total, type: "decimal:2"}]
