# change: processors::resource::attributes: [{key: deployment.environment, value: Production, action: upsert}]
# drift: processors.resource.attributes
receivers:
  nop:
processors:
  resource:
    attributes:
      - key: deployment.environment
        value: production
        action: upsert
exporters:
  nop:
service:
  pipelines:
    metrics:
      receivers: [nop]
      processors: [resource]
      exporters: [nop]
