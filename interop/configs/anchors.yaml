# change: exporters::otlphttp/backup::timeout: 1s
# drift: exporters.otlphttp/backup.timeout
receivers:
  nop:
exporters:
  otlphttp/primary: &backend
    endpoint: http://${env:SINK}
    timeout: 75s
  otlphttp/backup:
    <<: *backend
    compression: ""
service:
  pipelines:
    logs:
      receivers: [nop]
      processors:
      exporters: [otlphttp/primary, otlphttp/backup]
