# The OpenTelemetry Operator's OpAMP Bridge in operator mode. See docs/guide/kubernetes.md for the Secret `muster-bridge`.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: muster-bridge
  namespace: observability
---
# The Bridge checks these permissions when it starts.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: muster-bridge
rules:
  - {apiGroups: [opentelemetry.io], resources: [opentelemetrycollectors], verbs: [get, list, create, update, delete]}
  - {apiGroups: [""], resources: [pods], verbs: [get, list]}
  - {apiGroups: [""], resources: [namespaces], resourceNames: [kube-system], verbs: [get]}
  - {apiGroups: [apps], resources: [deployments, daemonsets, statefulsets], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: muster-bridge
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: muster-bridge}
subjects:
  - {kind: ServiceAccount, name: muster-bridge, namespace: observability}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: muster-bridge
  namespace: observability
data:
  bridge.yaml: |
    endpoint: ${OPAMP_ENDPOINT}
    headers:
      Authorization: Bearer ${OPAMP_TOKEN}
    capabilities:
      ReportsStatus: true
      ReportsHealth: true
      ReportsEffectiveConfig: true
      AcceptsRemoteConfig: true
      ReportsRemoteConfig: true
    heartbeatInterval: 15s
    # Its proxy for Collectors has no authentication.
    listenAddr: 127.0.0.1:8080
    description:
      non_identifying_attributes:
        k8s.cluster.name: ${CLUSTER_NAME}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: muster-bridge
  namespace: observability
spec:
  replicas: 1
  # The new pod can take over the old one's identity only after that has stopped.
  strategy:
    type: Recreate
  selector:
    matchLabels:
      app.kubernetes.io/name: muster-bridge
  template:
    metadata:
      labels:
        app.kubernetes.io/name: muster-bridge
    spec:
      serviceAccountName: muster-bridge
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: bridge
          image: ghcr.io/open-telemetry/opentelemetry-operator/operator-opamp-bridge:0.165.0
          args: [--config-file, /conf/bridge.yaml]
          env:
            - name: OPAMP_ENDPOINT
              valueFrom: {secretKeyRef: {name: muster-bridge, key: endpoint}}
            - name: OPAMP_TOKEN
              valueFrom: {secretKeyRef: {name: muster-bridge, key: token}}
            - name: CLUSTER_NAME
              valueFrom: {secretKeyRef: {name: muster-bridge, key: cluster}}
            - {name: SSL_CERT_FILE, value: /run/muster/ca.pem}
          livenessProbe:
            httpGet: {path: /healthz, port: 8081}
            initialDelaySeconds: 30
          resources:
            requests: {cpu: 10m, memory: 64Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: config, mountPath: /conf, readOnly: true}
            - {name: secret, mountPath: /run/muster, readOnly: true}
      volumes:
        - {name: config, configMap: {name: muster-bridge}}
        - {name: secret, secret: {secretName: muster-bridge}}
