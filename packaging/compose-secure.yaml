# Three nodes of the whole platform, with TLS, SCRAM and ACLs. docs/operating/containers.md shows how to fill the directory SECRETS.
#
#   SECRETS=~/headwater-secrets docker compose -f packaging/compose-secure.yaml up -d --build --wait
#
# Clients on this machine connect to localhost:19092, other containers to kafka-1:9092.
name: headwater-secure

x-node: &node
  image: headwater-platform
  pull_policy: never
  # --env kafka reads the first user from KAFKA_CLIENT_*, so that the password is in no argument.
  command: ["--config", "/node.properties", "--env", "kafka"]
  configs: [node.properties]
  secrets: [ca.pem, node.pem, admin-password]
  restart: unless-stopped
  stop_grace_period: 2m
  healthcheck:
    test: ["CMD", "/headwater", "node", "ready"]
    interval: 5s
    timeout: 5s
    start_period: 1m

x-admin: &admin
  KAFKA_CLIENT_USERS: admin
  KAFKA_CLIENT_PASSWORDS_FILE: /run/secrets/admin-password

services:
  kafka-1:
    <<: *node
    # The other nodes use the same image.
    build: {context: .., dockerfile: packaging/Containerfile, target: platform}
    ports: ["127.0.0.1:19092:9095", "127.0.0.1:18081-18083:8081-8083", "127.0.0.1:18088:8088", "127.0.0.1:19021:9021"]
    volumes: ["kafka-1:/data"]
    environment:
      <<: *admin
      HEADWATER_NODE_ID: 1
      HEADWATER_ADVERTISED_LISTENERS: CLIENTS://kafka-1:9092,BROKERS://kafka-1:9094,HOST://localhost:19092
  kafka-2:
    <<: *node
    ports: ["127.0.0.1:29092:9095", "127.0.0.1:28081-28083:8081-8083", "127.0.0.1:28088:8088", "127.0.0.1:29021:9021"]
    volumes: ["kafka-2:/data"]
    environment:
      <<: *admin
      HEADWATER_NODE_ID: 2
      HEADWATER_ADVERTISED_LISTENERS: CLIENTS://kafka-2:9092,BROKERS://kafka-2:9094,HOST://localhost:29092
  kafka-3:
    <<: *node
    ports: ["127.0.0.1:39092:9095", "127.0.0.1:38081-38083:8081-8083", "127.0.0.1:38088:8088", "127.0.0.1:39021:9021"]
    volumes: ["kafka-3:/data"]
    environment:
      <<: *admin
      HEADWATER_NODE_ID: 3
      HEADWATER_ADVERTISED_LISTENERS: CLIENTS://kafka-3:9092,BROKERS://kafka-3:9094,HOST://localhost:39092

configs:
  node.properties:
    content: |
      process.roles=broker,controller
      listeners=CLIENTS://:9092,CONTROLLER://:9093,BROKERS://:9094,HOST://:9095
      services.host=0.0.0.0
      controller.quorum.voters=1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093
      controller.listener.names=CONTROLLER
      inter.broker.listener.name=BROKERS
      listener.security.protocol.map=CLIENTS:SASL_SSL,HOST:SASL_SSL,CONTROLLER:SSL,BROKERS:SSL
      ssl.keystore.location=/run/secrets/node.pem
      ssl.truststore.location=/run/secrets/ca.pem
      listener.name.controller.ssl.client.auth=required
      listener.name.brokers.ssl.client.auth=required
      sasl.enabled.mechanisms=SCRAM-SHA-512
      connections.max.reauth.ms=3600000
      authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
      super.users=User:CN=node;User:admin

secrets:
  ca.pem:
    file: ${SECRETS:?set it to the absolute path of the directory with the secrets}/ca.pem
  node.pem:
    file: ${SECRETS}/node.pem
  admin-password:
    file: ${SECRETS}/admin-password

volumes:
  kafka-1:
  kafka-2:
  kafka-3:
