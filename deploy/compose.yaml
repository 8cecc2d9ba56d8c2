# Three nodes on one machine: docker compose -f deploy/compose.yaml up --build -d
# The access key of clients: docker compose -f deploy/compose.yaml exec db0 cat /etc/ringleader/credentials
name: ringleader

x-image: &image
  image: ringleader:0.1.0
  pull_policy: never

x-cluster: &cluster
  RINGLEADER_JOIN: db0:7000,db1:7000,db2:7000
  RINGLEADER_PEER_SECRET_FILE: /etc/ringleader/peer.secret
  RINGLEADER_CREDENTIALS: /etc/ringleader/credentials

# For backups, set these variables in the shell or with --env-file. The archive is s3://BUCKET/PREFIX.
# The key has variables of its own, so that the nodes never get your personal AWS key by accident.
x-backups: &backups
  RINGLEADER_ARCHIVE:
  RINGLEADER_BUCKETS:
  RINGLEADER_S3_ENDPOINT:
  RINGLEADER_S3_REGION:
  AWS_ACCESS_KEY_ID: ${S3_ACCESS_KEY_ID:-}
  AWS_SECRET_ACCESS_KEY: ${S3_SECRET_ACCESS_KEY:-}

x-after-secret: &after-secret
  secret:
    condition: service_completed_successfully

x-node: &node
  <<: *image
  command:
    - serve
    - --data-dir=/var/lib/ringleader/data
    - --api-address=0.0.0.0:8000
    - --peer-address=0.0.0.0:7000
    - --join-timeout=0
  depends_on: *after-secret
  restart: unless-stopped
  stop_grace_period: 30s
  healthcheck:
    test: [CMD, curl, --fail, --silent, --max-time, "3", "http://localhost:8000/readyz"]
    interval: 5s
    start_period: 60s

services:
  # Creates the peer secret and the access key at the first start.
  secret:
    <<: *image
    build: ..
    entrypoint:
      - sh
      - -ec
      - |
        umask 077
        test -s /etc/ringleader/peer.secret || head -c 32 /dev/urandom | base64 > /etc/ringleader/peer.secret
        test -s /etc/ringleader/credentials || {
          printf '[default]\naws_access_key_id = admin\naws_secret_access_key = '
          head -c 30 /dev/urandom | base64
        } > /etc/ringleader/credentials
    volumes: ["secret:/etc/ringleader"]

  # Founds the cluster if all three nodes are empty, and exits.
  init:
    <<: *image
    command: [init, --timeout=300]
    environment: *cluster
    depends_on: *after-secret
    volumes: ["secret:/etc/ringleader:ro"]

  db0:
    <<: *node
    environment:
      <<: [*cluster, *backups]
      RINGLEADER_ADVERTISE_ADDRESS: db0:7000
    ports: ["127.0.0.1:8000:8000"]
    volumes: ["db0:/var/lib/ringleader", "secret:/etc/ringleader:ro"]

  db1:
    <<: *node
    environment:
      <<: [*cluster, *backups]
      RINGLEADER_ADVERTISE_ADDRESS: db1:7000
    ports: ["127.0.0.1:8001:8000"]
    volumes: ["db1:/var/lib/ringleader", "secret:/etc/ringleader:ro"]

  db2:
    <<: *node
    environment:
      <<: [*cluster, *backups]
      RINGLEADER_ADVERTISE_ADDRESS: db2:7000
    ports: ["127.0.0.1:8002:8000"]
    volumes: ["db2:/var/lib/ringleader", "secret:/etc/ringleader:ro"]

volumes:
  secret:
  db0:
  db1:
  db2:
