# change: exporters::otlp_http::compression: gzip
# drift: exporters.otlp_http.compression
receivers:
  nop:
exporters:
  otlp_http:
    traces_endpoint: http://${env:SINK}/v1/traces
    compression: zstd
    compression_params: {level: 3}
    timeout: 90s
    max_idle_conns: 50
    idle_conn_timeout: 120s
    cookies: {enabled: true}
    headers:
      - {name: X-Scope-OrgID, value: "42"}
      - {name: Authorization, value: Basic ZXhhbXBsZQ==}
service:
  pipelines:
    traces:
      receivers: [nop]
      exporters: [otlp_http]
