# change: exporters::otlp/tempo::tls::insecure: false
# drift: exporters.otlp/tempo.tls.insecure
receivers:
  nop:
exporters:
  otlp/tempo:
    endpoint: ${env:SINK}
    balancer_name: pick_first
    wait_for_ready: false
    tls: {insecure: true, insecure_skip_verify: false, min_version: "1.3", ca_file: ""}
    keepalive: {time: 90s, timeout: 10s}
    headers: {api-key: example}
    retry_on_failure: {enabled: true, initial_interval: 500ms, max_elapsed_time: 600s, multiplier: 2.0}
service:
  pipelines:
    traces:
      receivers: [nop]
      exporters: [otlp/tempo]
