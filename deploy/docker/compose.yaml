# Three nodes on one host, for trying Holdfast out:
#   HOLDFAST_PASSWORD=... docker compose --file deploy/docker/compose.yaml up --build --wait
# To restart them without an outage, see docs/operations/restarts.md.
name: holdfast

x-node: &node
  build: { context: ../.., dockerfile: deploy/docker/Dockerfile }
  restart: unless-stopped
  stop_grace_period: 30s

x-environment: &environment
  HOLDFAST_MEMBERS: n1:7400,n2:7400,n3:7400
  # The published ports, for Sentinel and Cluster clients on the host. Remove it if they run in this Compose network.
  HOLDFAST_ANNOUNCE_REDIS: n1=127.0.0.1:6379,n2=127.0.0.1:6380,n3=127.0.0.1:6381
  # Clients and the other nodes authenticate with it.
  HOLDFAST_PASSWORD: ${HOLDFAST_PASSWORD:?set HOLDFAST_PASSWORD}

services:
  n1:
    <<: *node
    environment: { <<: *environment, HOLDFAST_NODE_ID: n1, HOLDFAST_ADVERTISE_HOST: n1 }
    ports: ['127.0.0.1:6379:6379', '127.0.0.1:19530:19530', '127.0.0.1:9091:9091']
    volumes: ['n1:/var/lib/holdfast']
  n2:
    <<: *node
    environment: { <<: *environment, HOLDFAST_NODE_ID: n2, HOLDFAST_ADVERTISE_HOST: n2 }
    ports: ['127.0.0.1:6380:6379', '127.0.0.1:19531:19530', '127.0.0.1:9092:9091']
    volumes: ['n2:/var/lib/holdfast']
  n3:
    <<: *node
    environment: { <<: *environment, HOLDFAST_NODE_ID: n3, HOLDFAST_ADVERTISE_HOST: n3 }
    ports: ['127.0.0.1:6381:6379', '127.0.0.1:19532:19530', '127.0.0.1:9093:9091']
    volumes: ['n3:/var/lib/holdfast']

volumes:
  n1:
  n2:
  n3:
