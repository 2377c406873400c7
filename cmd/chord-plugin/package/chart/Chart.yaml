apiVersion: v2
name: chord-plugin
description: A leaderless key/value store with Consul's HTTP API
type: application
version: 0.8.0
appVersion: "0.8.0-dev"
kubeVersion: ">=1.27.0-0"
