# The tests' volume provisioner, on every node.
apiVersion: v1
kind: ServiceAccount
metadata: {name: test-volumes, namespace: kube-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: test-volumes}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
subjects: [{kind: ServiceAccount, name: test-volumes, namespace: kube-system}]
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: test-volumes, namespace: kube-system}
spec:
  selector:
    matchLabels: {app: test-volumes}
  template:
    metadata:
      labels: {app: test-volumes}
    spec:
      serviceAccountName: test-volumes
      terminationGracePeriodSeconds: 1
      securityContext: {runAsUser: 0}
      containers:
        - name: provisioner
          image: local/stator-local-kubernetes:volumes
          imagePullPolicy: Never
          args: [volume-provisioner, --root=/var/test-volumes, --node=$(NODE)]
          env: [{name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]
          volumeMounts: [{name: volumes, mountPath: /var/test-volumes}]
      volumes: [{name: volumes, hostPath: {path: /var/test-volumes, type: DirectoryOrCreate}}]
