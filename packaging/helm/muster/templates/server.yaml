{{- $postgres := .Values.postgresql.existingSecret }}
{{- if and (not $postgres) (gt (int .Values.replicas) 1) }}
{{- fail "SQLite supports one server; set postgresql.existingSecret or replicas=1" }}
{{- end }}
{{- if and $postgres (not .Values.postgresql.blobStore) }}
{{- fail "PostgreSQL needs postgresql.blobStore, because the pods keep no files" }}
{{- end }}
apiVersion: apps/v1
kind: {{ if $postgres }}Deployment{{ else }}StatefulSet{{ end }}
metadata:
  {{- include "muster.metadata" . | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels:
      {{- include "muster.selector" . | nindent 6 }}
  {{- if $postgres }}
  strategy:
    rollingUpdate:
      maxUnavailable: 0
      maxSurge: 1
  {{- else }}
  serviceName: {{ include "muster.name" . }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
  {{- end }}
  template:
    metadata:
      labels:
        {{- include "muster.selector" . | nindent 8 }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ . | quote }}
      {{- end }}
      automountServiceAccountToken: false
      # Service links would set variables that start with MUSTER_.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      affinity: {{ toJson .Values.affinity }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        # Otherwise each mount makes master.key readable by the group, and the server refuses it.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      {{- if $postgres }}
      initContainers:
        - name: key
          image: {{ .Values.postgresql.initImage | quote }}
          command: [install, -m, "600", /secret/master.key, /key/master.key]
          securityContext:
            {{- include "muster.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - {name: secret, mountPath: /secret, readOnly: true}
            - {name: key, mountPath: /key}
      {{- end }}
      containers:
        - name: server
          image: "{{ required "set image.repository to the registry that has the Muster image" .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          args: [server]
          env:
            # The server sets its directory to mode 0700. The volume's root must keep the mode that Kubernetes gave it.
            - {name: MUSTER_DATA_DIR, value: /var/lib/muster/data}
            - {name: MUSTER_PUBLIC_URL, value: {{ include "muster.url" . | quote }}}
            {{- if $postgres }}
            - name: MUSTER_DATABASE_URL
              valueFrom:
                secretKeyRef: {name: {{ $postgres | quote }}, key: url}
            - {name: MUSTER_KEY_FILE, value: /key/master.key}
            - {name: MUSTER_BLOB_STORE, value: {{ .Values.postgresql.blobStore | quote }}}
            {{- end }}
            {{- if .Values.tlsSecret }}
            - {name: MUSTER_TLS_CERT, value: /tls/tls.crt}
            - {name: MUSTER_TLS_KEY, value: /tls/tls.key}
            {{- end }}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          envFrom: {{ toJson .Values.extraEnvFrom }}
          ports:
            - {name: console, containerPort: 5050}
            - {name: opamp, containerPort: 4320}
            {{- if $postgres }}
            - {name: cluster, containerPort: 5051}
            {{- end }}
          # A migration runs before the server listens.
          startupProbe:
            httpGet: {path: /healthz, port: console, scheme: HTTPS}
            periodSeconds: 2
            failureThreshold: 900
          livenessProbe:
            httpGet: {path: /healthz, port: console, scheme: HTTPS}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: console, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ toJson .Values.resources }}
          securityContext:
            {{- include "muster.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/muster}
            - {name: tmp, mountPath: /tmp}
            {{- if $postgres }}
            - {name: key, mountPath: /key, readOnly: true}
            {{- end }}
            {{- if .Values.tlsSecret }}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- if $postgres }}
        - {name: data, emptyDir: {}}
        - {name: key, emptyDir: {medium: Memory}}
        - name: secret
          secret:
            secretName: {{ $postgres | quote }}
            items: [{key: master.key, path: master.key}]
        {{- end }}
        {{- with .Values.tlsSecret }}
        - {name: tls, secret: {secretName: {{ . | quote }}}}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
{{- if gt (int .Values.replicas) 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "muster.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "muster.selector" . | nindent 6 }}
{{- end }}
