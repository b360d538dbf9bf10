# Like the default class of kind's own image: a folder on the node that everyone can write, without fsGroup and without growth.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: standard
  annotations: {storageclass.kubernetes.io/is-default-class: "true"}
provisioner: stator.dev/test-volumes
parameters: {type: hostPath}
volumeBindingMode: WaitForFirstConsumer
