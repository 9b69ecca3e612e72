apiVersion: v2
name: stela
description: An event log server with the Kafka protocol, an event store and queues
type: application
version: 0.9.0
appVersion: "0.9.0"
kubeVersion: ">=1.28.0-0"
home: https://github.com/stela-db/stela
