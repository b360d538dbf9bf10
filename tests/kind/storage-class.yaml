# The default class of the cluster with three zones. Unlike those of kind's class, its volumes obey fsGroup and can grow.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: stator-local
  annotations: {storageclass.kubernetes.io/is-default-class: "true"}
provisioner: stator.dev/test-volumes
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: true
