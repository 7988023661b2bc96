# The URL at which users and agents reach the server, such as https://muster.example.org:5050. Its host goes into the
# generated certificate. The default works only inside the cluster: https://NAME.NAMESPACE.svc:5050.
publicUrl: ""

image:
  # Required: the registry that you pushed the release's image to.
  repository: ""
  # Defaults to the chart's appVersion.
  tag: ""
  pullSecrets: []

# More than one needs PostgreSQL.
replicas: 1

# SQLite's volume. Helm does not delete it with the release.
persistence:
  size: 10Gi
  storageClass: ""

postgresql:
  # A Secret with the keys `url` and `master.key`. Setting it selects PostgreSQL instead of SQLite.
  existingSecret: ""
  # Required with PostgreSQL: s3://BUCKET/PREFIX, or a shared directory from extraVolumes.
  blobStore: ""
  # Copies the master key to a file with mode 0600, which a Secret volume cannot give to a user other than root.
  initImage: busybox:1.37

# A kubernetes.io/tls Secret to serve instead of the generated certificate. It is reloaded when it changes.
tlsSecret: ""

service:
  type: ClusterIP
  annotations: {}

serviceAccountName: ""
# Any MUSTER_ variable of `muster server`, and the AWS_ variables of the blob store.
extraEnv: []
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []
resources:
  requests:
    cpu: 100m
    memory: 256Mi
podAnnotations: {}
nodeSelector: {}
tolerations: []
affinity: {}
