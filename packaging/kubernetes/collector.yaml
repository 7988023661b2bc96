# A supervised Collector on every node. See docs/guide/kubernetes.md for the image and for the Secret `muster-collector`.
apiVersion: v1
kind: ConfigMap
metadata:
  name: muster-collector
  namespace: observability
data:
  supervisor.yaml: |
    server:
      endpoint: ${env:OPAMP_ENDPOINT}
      headers:
        Authorization: Bearer ${file:/run/muster/token}
      tls:
        ca_file: /run/muster/ca.pem
    capabilities:
      accepts_remote_config: true
      accepts_restart_command: true
      reports_available_components: true
    agent:
      executable: /otelcol-contrib
      passthrough_logs: true
      description:
        non_identifying_attributes:
          k8s.node.name: ${env:K8S_NODE_NAME}
          k8s.namespace.name: ${env:K8S_NAMESPACE_NAME}
          k8s.pod.name: ${env:K8S_POD_NAME}
    allow:
      paths: [/var/lib/collector/data]
      executables: []
    storage:
      directory: /var/lib/collector/supervisor
    healthcheck:
      endpoint: ${env:HEALTH_ENDPOINT}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: muster-collector
  namespace: observability
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: muster-collector
  template:
    metadata:
      labels:
        app.kubernetes.io/name: muster-collector
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: collector
          image: registry.example.org/muster-collector:0.2.0
          args: [supervisor, --config, /etc/muster/supervisor.yaml]
          env:
            - name: OPAMP_ENDPOINT
              valueFrom: {secretKeyRef: {name: muster-collector, key: endpoint}}
            - name: K8S_NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: K8S_NAMESPACE_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: K8S_POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: HEALTH_ENDPOINT, value: "0.0.0.0:13134"}
          ports:
            - {name: otlp-grpc, containerPort: 4317}
            - {name: otlp-http, containerPort: 4318}
            - {name: health, containerPort: 13134}
          livenessProbe:
            httpGet: {path: /, port: health}
            initialDelaySeconds: 30
            timeoutSeconds: 5
          resources:
            requests: {cpu: 100m, memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: config, mountPath: /etc/muster, readOnly: true}
            - {name: secret, mountPath: /run/muster, readOnly: true}
            - {name: state, mountPath: /var/lib/collector}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: config, configMap: {name: muster-collector}}
        - {name: secret, secret: {secretName: muster-collector}}
        - {name: state, emptyDir: {}}
        - {name: tmp, emptyDir: {}}
---
# Sends each pod's telemetry to the Collector on its own node.
apiVersion: v1
kind: Service
metadata:
  name: muster-collector
  namespace: observability
spec:
  internalTrafficPolicy: Local
  selector:
    app.kubernetes.io/name: muster-collector
  ports:
    - {name: otlp-grpc, port: 4317}
    - {name: otlp-http, port: 4318}
