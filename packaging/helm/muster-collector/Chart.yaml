apiVersion: v2
name: muster-collector
description: An OpenTelemetry Collector on every node, managed by Muster
type: application
version: 0.3.0
appVersion: 0.3.0
kubeVersion: ">=1.27.0-0"
