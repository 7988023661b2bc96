# change: receivers::hostmetrics::scrapers::load::cpu_average: false
# drift: receivers.hostmetrics.scrapers.load.cpu_average
extensions::opamp::reports_raw_config: true
receivers:
  hostmetrics:
    initial_delay: 60s
    scrapers:
      memory:
      load: {cpu_average: true}
processors:
  batch:
exporters:
  otlphttp:
    endpoint: http://${env:SINK}
    headers: {x-team: abc}
    sending_queue: {enabled: false}
service:
  pipelines:
    metrics: {receivers: [hostmetrics], processors: [batch], exporters: [otlphttp]}
