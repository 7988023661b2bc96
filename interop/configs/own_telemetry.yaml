# change: service::telemetry::logs::level: error
# drift: service.telemetry.logs.level
receivers:
  nop:
exporters:
  nop:
service:
  telemetry:
    resource:
      deployment.environment: staging
      host.id: null
    logs:
      level: WARN
      development: false
      sampling: {enabled: false, tick: 60s}
      initial_fields: {team: platform}
    metrics:
      level: none
      readers:
        - pull:
            exporter:
              prometheus: {host: 127.0.0.1, port: 0, without_units: true}
        - periodic:
            interval: 60000
            exporter:
              otlp:
                protocol: http/protobuf
                endpoint: ${env:SINK}
                headers: {x-team: abc}
  pipelines:
    traces:
      receivers: [nop]
      exporters: [nop]
