# change: {processors: null, 'service::pipelines::logs::processors': []}
# drift: processors.batch service.pipelines.logs.processors
receivers:
  nop:
processors:
  batch:
exporters:
  nop:
service:
  pipelines:
    logs:
      receivers: [nop]
      processors: [batch]
      exporters: [nop]
