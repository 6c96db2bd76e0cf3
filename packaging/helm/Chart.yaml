apiVersion: v2
name: headwater
description: Kafka with a schema registry, Connect, SQL, a REST proxy and a console, secured by TLS, SCRAM and ACLs
version: 0.1.5
appVersion: 0.1.5
kubeVersion: ">=1.28.0-0"
