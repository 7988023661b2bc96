apiVersion: v2
name: muster
description: Muster, a control plane for OpAMP agents and Docker hosts
type: application
version: 0.3.0
appVersion: 0.3.0
kubeVersion: ">=1.27.0-0"
