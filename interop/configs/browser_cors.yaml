# change: receivers::otlp::protocols::http::cors::allowed_origins: ["*"]
# drift: receivers.otlp.protocols.http.cors.allowed_origins
receivers:
  otlp:
    protocols:
      http:
        endpoint: 127.0.0.1:0
        traces_url_path: ingest/traces
        idle_timeout: 300s
        response_headers: {Cache-Control: no-store}
        cors:
          allowed_origins: ["https://*.example.com", "http://localhost:3000"]
          allowed_headers: "*"
          max_age: 7200
exporters:
  nop:
service:
  pipelines:
    traces:
      receivers: [otlp]
      exporters: [nop]
