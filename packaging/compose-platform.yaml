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
    # Add "--demo" for generated orders. The volume must be new.
    command: ["--config", "/node.properties"]
    deploy:
      # Compose replaces the container for a new label, but not for a config's new content. It does not pass these
      # labels to Docker, so `docker inspect` does not show the password.
      labels:
        password: ${ADMIN_PASSWORD:-}
    restart: unless-stopped
    stop_grace_period: 2m
    healthcheck:
      test: [CMD, /headwater, cluster, health, --service=localhost:8081, --service=localhost:8082,
        --service=localhost:8083, --service=localhost:8088, --service=localhost:9021]
      interval: 5s
      timeout: 15s
      start_period: 1m
    ports:
      - "127.0.0.1:9092:9092"
      - "127.0.0.1:8081:8081"
      - "127.0.0.1:8082:8082"
      - "127.0.0.1:8083:8083"
      - "127.0.0.1:8088:8088"
      - "127.0.0.1:9021:9021"
    volumes: ["data:/data"]
    configs: [node.properties, console-users]

configs:
  node.properties:
    content: |
      listeners=INTERNAL://0.0.0.0:19092,HOST://0.0.0.0:9092
      advertised.listeners=INTERNAL://platform:19092,HOST://localhost:9092
      listener.security.protocol.map=INTERNAL:PLAINTEXT,HOST:PLAINTEXT
      inter.broker.listener.name=INTERNAL
      services.host=0.0.0.0
      services.authentication.method=OPEN
      # With a list of hosts, a service rejects the pages of other sites that rebind their name to 127.0.0.1.
      services.access.control.allow.hosts=platform
      console.authentication.method=BASIC
      console.authentication.users.file=/console-users
  console-users:
    content: |
      admin: ${ADMIN_PASSWORD:?choose a password for the console, without commas and backslashes}

volumes:
  data:
