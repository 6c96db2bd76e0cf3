# The whole platform in one container, from the Containerfile's target `platform`. All ports are published on 127.0.0.1
# only, because only the console has a login. Its user is admin, and you choose the password:
#
#   ADMIN_PASSWORD=... docker compose -f packaging/compose-platform.yaml up -d --wait
#
# Clients on this machine connect to localhost:9092, other containers to platform:19092.
name: headwater-platform

services:
  platform:
    image: headwater-platform
    build:
      context: ..
      dockerfile: packaging/Containerfile
      target: platform
    # The services tell each other this name.
    hostname: platform
    # Remove the comment sign for generated orders. The volume must be new.
    # command: ["--demo"]
    restart: unless-stopped
    stop_grace_period: 2m
    healthcheck:
      test: ["CMD", "/headwater", "sql", "-e", "LIST STREAMS;"]
      interval: 5s
      timeout: 5s
      start_period: 1m
    ports:
      - "127.0.0.1:9092:9092"
      - "127.0.0.1:8081:8081"
      - "127.0.0.1:8082:8082"
      - "127.0.0.1:8083:8083"
      - "127.0.0.1:8088:8088"
      - "127.0.0.1:9021:9021"
    volumes: ["data:/data"]
    configs: [console-users]
    # With a list of hosts, a service refuses the pages of other sites that rebind their name to 127.0.0.1.
    environment:
      HEADWATER_LISTENERS: INTERNAL://0.0.0.0:19092,HOST://0.0.0.0:9092
      HEADWATER_ADVERTISED_LISTENERS: INTERNAL://platform:19092,HOST://localhost:9092
      HEADWATER_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,HOST:PLAINTEXT
      HEADWATER_INTER_BROKER_LISTENER_NAME: INTERNAL
      SCHEMA_REGISTRY_LISTENERS: http://0.0.0.0:8081
      SCHEMA_REGISTRY_AUTHENTICATION_METHOD: OPEN
      SCHEMA_REGISTRY_ACCESS_CONTROL_ALLOW_HOSTS: platform
      KAFKA_REST_LISTENERS: http://0.0.0.0:8082
      KAFKA_REST_AUTHENTICATION_METHOD: OPEN
      KAFKA_REST_ACCESS_CONTROL_ALLOW_HOSTS: platform
      CONNECT_LISTENERS: http://0.0.0.0:8083
      CONNECT_AUTHENTICATION_METHOD: OPEN
      CONNECT_ACCESS_CONTROL_ALLOW_HOSTS: platform
      KSQL_LISTENERS: http://0.0.0.0:8088
      KSQL_AUTHENTICATION_METHOD: OPEN
      KSQL_ACCESS_CONTROL_ALLOW_HOSTS: platform
      CONSOLE_LISTENERS: http://0.0.0.0:9021
      CONSOLE_AUTHENTICATION_USERS_FILE: /console-users
      CONSOLE_ACCESS_CONTROL_ALLOW_HOSTS: platform

configs:
  console-users:
    content: |
      admin: ${ADMIN_PASSWORD:?choose a password for the console, without commas and backslashes}

volumes:
  data:
