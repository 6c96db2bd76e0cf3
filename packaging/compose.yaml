# A cluster of three nodes from the image of the Containerfile. Clients on this machine connect to localhost:19092,
# other containers to kafka-1:9092.
name: headwater

x-node: &node
  image: headwater
  restart: unless-stopped
  stop_grace_period: 2m
  # The same check serves a node that is only a controller.
  healthcheck:
    test: ["CMD", "/headwater", "node", "ready"]
    interval: 5s
    timeout: 5s
    start_period: 1m

x-settings: &settings
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_LISTENERS: INTERNAL://:9092,CONTROLLER://:9093,HOST://:9094
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT,HOST:PLAINTEXT

services:
  kafka-1:
    <<: *node
    ports: ["127.0.0.1:19092:9094"]
    volumes: ["kafka-1:/data"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://kafka-1:9092,HOST://localhost:19092
  kafka-2:
    <<: *node
    ports: ["127.0.0.1:29092:9094"]
    volumes: ["kafka-2:/data"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://kafka-2:9092,HOST://localhost:29092
  kafka-3:
    <<: *node
    ports: ["127.0.0.1:39092:9094"]
    volumes: ["kafka-3:/data"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://kafka-3:9092,HOST://localhost:39092

volumes:
  kafka-1:
  kafka-2:
  kafka-3:
