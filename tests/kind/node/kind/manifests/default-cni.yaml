# kind refuses an empty file here. start-node sets up the pod network.
apiVersion: v1
kind: ConfigMap
metadata: {name: pod-network, namespace: kube-system}
