# One node for local development, at http://localhost:8000. Other services of this file reach it at http://stator:8000.
# The image has a health check, so they can wait for it with `depends_on: {stator: {condition: service_healthy}}`.
services:
  stator:
    image: local/stator-dev:0.6.0
    pull_policy: never
    # More flags of `storage-node dev`.
    command: [--shared-db]
    # The node accepts any signature, so publish its port on loopback only.
    ports: ["127.0.0.1:8000:8000"]
    volumes: ["data:/data"]
volumes:
  data: {}
