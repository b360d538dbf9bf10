# Two teams in one cluster that comes back from its backup store by itself. Apply the whole folder.
# docs/how-to/recover-from-git.md explains it.
apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: v1
kind: Namespace
metadata: {name: blog}
