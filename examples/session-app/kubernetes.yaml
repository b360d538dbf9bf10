# The application of app.py: two tables, a pod with a role and a cache, and a trigger for sessions that expire.
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: sessions
spec:
  tableName: sessions
  attributeDefinitions: [{attributeName: id, attributeType: S}]
  keySchema: [{attributeName: id, keyType: HASH}]
  provisionedThroughput: {readCapacityUnits: 5, writeCapacityUnits: 5}
  autoScaling:
    reads: {minimum: 5, maximum: 500, targetPercent: 70}
    writes: {minimum: 5, maximum: 100, targetPercent: 70}
  timeToLive: {enabled: true, attributeName: expiresAt}
  streamSpecification: {streamEnabled: true, streamViewType: OLD_IMAGE}
  stator:
    access: [{serviceAccount: session-app, level: write}]
---
apiVersion: stator.dev/v1alpha1
kind: Table
metadata:
  name: visits
spec:
  tableName: visits
  attributeDefinitions: [{attributeName: user, attributeType: S}, {attributeName: session, attributeType: S}]
  keySchema: [{attributeName: user, keyType: HASH}, {attributeName: session, keyType: RANGE}]
  billingMode: PAY_PER_REQUEST
  stator:
    access: [{serviceAccount: session-app, level: write}]
---
apiVersion: stator.dev/v1alpha1
kind: Trigger
metadata:
  name: session-ends
spec:
  table: sessions
  # Also the sessions that ended before the worker had started.
  startingPosition: TRIM_HORIZON
  filterCriteria:
    filters:
      # Only deletions by TTL have this identity.
      - pattern: '{"userIdentity": {"type": ["Service"], "principalId": ["dynamodb.amazonaws.com"]}}'
  target:
    http: {url: "http://session-app:8081/"}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: session-app
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: session-app
spec:
  selector:
    matchLabels: {app: session-app}
  template:
    metadata:
      labels: {app: session-app}
      annotations:
        stator.dev/identity: default
        stator.dev/dax-sidecar: default
    spec:
      serviceAccountName: session-app
      terminationGracePeriodSeconds: 2
      securityContext: {runAsNonRoot: true, runAsUser: 65532, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: app
          # See the Dockerfile. Load the image into your Kubernetes nodes, or push it and change these two lines.
          image: local/stator-session-app:example
          imagePullPolicy: Never
          env: [{name: SESSION_SECONDS, value: "120"}]
          readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
---
apiVersion: v1
kind: Service
metadata:
  name: session-app
spec:
  selector: {app: session-app}
  ports: [{name: users, port: 8080}, {name: events, port: 8081}]
---
# Only the trigger may say that a session has ended.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: session-app
spec:
  podSelector:
    matchLabels: {app: session-app}
  ingress:
    - ports: [{port: 8080}]
    - ports: [{port: 8081}]
      from: [{podSelector: {matchLabels: {stator.dev/trigger: session-ends}}}]
