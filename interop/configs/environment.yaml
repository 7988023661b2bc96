# change: exporters::otlphttp::endpoint: http://${env:SINK}/other
# drift: exporters.otlphttp.endpoint
receivers:
  nop:
processors:
  batch:
    timeout: ${env:BATCH_SECONDS:-90}s
    send_batch_max_size: ${env:BATCH_MAX:-0}
    metadata_keys: ${env:BATCH_KEYS:-[a, b]}
exporters:
  otlphttp:
    endpoint: http://${SINK}/otlp
    proxy_url: ${env:NOT_SET}
    tls: "${yaml:insecure: true}"
service:
  pipelines:
    traces:
      receivers: [nop]
      processors: [batch]
      exporters: [otlphttp]
