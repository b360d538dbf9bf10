# Choose `storageCluster.region` below before you apply the first Table. It is part of ARNs and signatures and cannot be changed
# later, and clusters can share a global table only if their Regions have different names.

images:
  # The registry of the images, such as registry.example.com/stator. Without it images are never pulled: each Kubernetes node must
  # have `local/stator-storage-node` and the others, which `cargo xtask images` builds.
  registry: ""
  # The tag of all images. Default: the chart's appVersion.
  tag: ""
  # The pull policy for images from a registry.
  pullPolicy: IfNotPresent
  # Image pull secrets: names of Secrets, or `{name: …}` as in a pod.
  pullSecrets: []

# The DNS domain of the Kubernetes cluster, for the TLS endpoint and certificate of caches. Default: cluster.local.
clusterDomain: ""

# The namespaces whose objects the operator manages. It then gets a Role in each, and no access to Secrets or pods elsewhere.
# The namespaces must exist. Default: all namespaces, with a ClusterRole.
watchNamespaces: []

# Settings for the pods of the operator and of all clusters. `operator` and a cluster's spec override them. A change restarts the pods.
pods:
  # Further labels.
  labels: {}
  # Further annotations.
  annotations: {}
  # The PriorityClass.
  priorityClassName: ""
  # Further environment variables, as in a container.
  env: []
  # Leave user and group ids to the platform, also in sidecars. OpenShift needs this. The platform must assign an `fsGroup`.
  platformUserIds: false
  # Give each container of a cluster, worker or sidecar the CPU and memory limits that it lacks: twice its request or more. A
  # ResourceQuota on limits needs this, and so does a LimitRange with small defaults.
  defaultLimits: false
  # Whether pods and sidecars also listen on IPv6. Default: they do if the operator's pod has an IPv6 address.
  # ipv6: false

operator:
  # The number of operator pods. One leads. The others stand by to replace it.
  replicas: 1
  # The log filter, as in RUST_LOG. It can be changed on the ops port while the operator runs.
  logFilter: info
  # Seconds after which the operator checks an object again that needs no change.
  resyncSeconds: 30
  # Requests and limits of the operator's container.
  resources:
    requests: {cpu: 20m, memory: 64Mi}
    limits: {memory: 256Mi}
  # The node selector of the operator's pods.
  nodeSelector: {}
  # The tolerations of the operator's pods.
  tolerations: []
  # The affinity of the operator's pods.
  affinity: {}
  # The PriorityClass of the operator's pods.
  priorityClassName: ""
  # Further annotations of the operator's pods.
  annotations: {}
  # Further labels of the operator's pods.
  labels: {}
  # Further environment variables, as in a container.
  env: []
  serviceAccount:
    # Annotations of the operator's ServiceAccount.
    annotations: {}

crds:
  # Install the custom resource definitions with the release. They and their objects stay when the release is uninstalled.
  install: true

webhook:
  # Give each pod with the annotation `stator.dev/dax-sidecar: NAME` a cache of its own, in front of the DaxCluster NAME.
  # Give each pod with `stator.dev/identity: NAME` a role in the StorageCluster NAME.
  # Also install the admission policies that warn of annotations without effect, and protect a StorageCluster against deletion.
  enabled: true
  # The port of the operator's pod that the API server calls. A private GKE cluster needs 10250, or a firewall rule.
  port: 9443

networkPolicies:
  # Protect storage nodes, cache nodes and the operator by NetworkPolicies.
  enabled: true

# PodMonitors and rules need the Prometheus operator. Its Prometheus may select them by a label: that of kube-prometheus-stack wants
# `release: NAME-OF-ITS-RELEASE`.
monitoring:
  podMonitors:
    # Have Prometheus scrape storage nodes, cache nodes and the operator.
    enabled: false
    # Further labels of the PodMonitors.
    labels: {}
    # Where storage and cache nodes are looked for. Default: in all namespaces.
    namespaces: []
    # The scrape interval. Default: that of Prometheus.
    interval: ""
  rules:
    # Install the alerts of files/alerts.yaml, as a PrometheusRule.
    enabled: false
    # Further labels of the PrometheusRule.
    labels: {}
    # Changes by the name of the alert: `enabled`, `expr`, `for`, `labels`, `annotations`.
    overrides: {}
    #   StatorSlowRequests: {enabled: false}
    #   StatorNodeDown: {for: 1m, labels: {severity: critical}}
  dashboards:
    # Install the dashboards of files/dashboards, as ConfigMaps for Grafana's sidecar.
    enabled: false
    # The labels that the sidecar looks for. Default: `grafana_dashboard: "1"`.
    labels: {}
    # Annotations of the ConfigMaps.
    annotations: {}
    # The namespace of the ConfigMaps. Default: that of the release.
    namespace: ""

# Create the clusters `default` for the first Table of a namespace. With `false`, a Table waits for your own StorageCluster.
createDefaultClusters: true

# The spec of the StorageCluster `default`, which the operator creates in a namespace when the first Table is applied there.
# The operator uses it only then: to change the cluster later, edit the object. Fields: kubectl explain storagecluster.spec
storageCluster:
  racks:
    - name: a
    - name: b
    - name: c
  nodesPerRack: 1
  volume:
    size: 10Gi
    # storageClassName: fast
  # A Region of Amazon's, or any other name of a-z, 0-9 and `-`. It cannot be changed once the cluster exists.
  region: us-east-1
  # How other Regions reach the cluster, for global tables.
  # replication:
  #   serviceType: LoadBalancer
  # The account in ARNs: twelve digits, in quotes if the first is a zero. It cannot be changed once the cluster exists.
  accountId: "000000000000"
  # Where clusters keep backups. Each has a folder of its own there. The Secret has to be in the namespace of the cluster.
  # backup:
  #   destination: s3://my-bucket/stator
  #   region: us-east-1
  #   secretName: backup-store
  #   recoveryPeriodInDays: 7
  # TLS on the API and admin ports.
  # tls:
  #   required: true
  # The audit log.
  # audit:
  #   dataEvents: writes
  # Encrypts volumes and backups. You create the Secret in the namespace of each cluster.
  # encryption:
  #   secretName: master
  # `strict`: a setting is reset when its field leaves the Table, and a Table whose table has vanished waits for a decision.
  # reconciliation: strict
  # `classic`: error messages in the wording that DynamoDB had until 2026.
  wording: current
  # Two racks never run on Kubernetes nodes with the same value of this label. Nodes without the label may run any rack.
  topologyKey: topology.kubernetes.io/zone
  # `required`: each storage node waits for its own Kubernetes node. `preferred`: they may share one. `auto`: `preferred` if Kubernetes
  # has exactly one node when the cluster is created, otherwise `required`.
  podAntiAffinityType: auto
  # Requests and limits of each storage node. Raise them with more data or connections.
  # The processor request defaults to 250m, and to 100m where `auto` has found one Kubernetes node.
  # The memory request defaults to what a node with full caches uses under its limit: 800Mi of 2Gi. Where `auto` has found one
  # Kubernetes node, it is at most 512Mi. For production, set it to the limit: a Kubernetes node that runs short of memory first evicts
  # pods that exceed their request, and counts the page cache.
  resources:
    limits: {memory: 2Gi}

# The DaxCluster `default`, which the operator creates together with the StorageCluster `default`.
daxCluster:
  # Whether the operator creates it.
  enabled: true
  spec:
    # The number of cache nodes: one primary and up to ten replicas.
    replicas: 3
    # Memory for the caches of each cache node. Its pod requests a quarter more, and 64 MiB.
    memory: 128Mi
    # Whether writes that bypass the cache show within a second. Hits then pause while the database has no leader.
    # `fillConsistency: eventual` turns it off.
    coherent: true
    # How long an item is served. Absent: no limit for a coherent cache, and otherwise 5m.
    # itemTTL: 5m
    # The same for a result of Query or Scan.
    # queryTTL: 5m
    # Whether a Query or Scan sees every write through the cache. A miss then costs a strongly consistent read.
    freshQueries: true
    # A claim for each cache node, which ties its pod to the volume's machine or zone.
    # volume:
    #   size: 1Gi
