# The suite's backup store.
apiVersion: v1
kind: Namespace
metadata: {name: stator-e2e-s3}
---
apiVersion: v1
kind: Service
metadata: {name: s3, namespace: stator-e2e-s3}
spec:
  selector: {app: s3}
  ports: [{port: 9000}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: s3, namespace: stator-e2e-s3}
spec:
  selector:
    matchLabels: {app: s3}
  template:
    metadata:
      labels: {app: s3}
    spec:
      # Tests cut workers off, and an eviction would empty the bucket.
      tolerations: [{operator: Exists}]
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              preference:
                matchExpressions: [{key: node-role.kubernetes.io/control-plane, operator: Exists}]
      containers:
        - name: s3
          image: local/stator-s3-server:test
          imagePullPolicy: Never
          args: [/buckets, --address=0.0.0.0, --port=9000]
          startupProbe: {tcpSocket: {port: 9000}, periodSeconds: 1, failureThreshold: 60}
          volumeMounts: [{name: backups, mountPath: /buckets/backups}]
      volumes: [{name: backups, emptyDir: {}}]
