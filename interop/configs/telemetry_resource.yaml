# change: service::telemetry::resource::attributes: [{name: region, value: west}]
# drift: service.telemetry.resource.region
receivers:
  nop:
exporters:
  nop:
service:
  telemetry:
    logs: {level: info}
    resource:
      attributes:
        - {name: region, value: north}
  pipelines:
    traces:
      receivers: [nop]
      exporters: [nop]
