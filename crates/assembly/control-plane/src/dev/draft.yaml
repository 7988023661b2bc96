# The simulated Collectors make up their traffic and send nothing.
# In the simulation, every endpoint works unless its host ends in ".invalid".
receivers:
  otlp:
    protocols:
      grpc:
        endpoint: 127.0.0.1:4317
  hostmetrics:
    collection_interval: 2s
    scrapers:
      cpu: {}
      memory: {}
  filelog:
    include: [/var/log/shop/*.log]
processors:
  filter/noise:
    error_mode: ignore
    logs:
      log_record:
        - IsMatch(body, "/health")
  transform/mask:
    error_mode: ignore
    log_statements:
      - replace_pattern(log.body, "[a-z0-9]+@[a-z.]+", "***")
exporters:
  otlphttp/traces:
    endpoint: https://traces.example:4318
    retry_on_failure:
      enabled: false
  otlphttp/backend:
    endpoint: https://backend.example:4318
service:
  pipelines:
    traces:
      receivers: [otlp]
      exporters: [otlphttp/traces]
    metrics:
      receivers: [hostmetrics]
      exporters: [otlphttp/backend]
    logs:
      receivers: [filelog]
      processors: [filter/noise, transform/mask]
      exporters: [otlphttp/backend]
