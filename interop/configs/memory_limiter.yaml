# change: service::pipelines::metrics::processors: [batch, memory_limiter]
# drift: service.pipelines.metrics.processors
receivers:
  nop:
processors:
  memory_limiter:
    check_interval: 1000ms
    limit_percentage: 80
    spike_limit_percentage: 25
  batch: {}
exporters:
  nop:
service:
  pipelines:
    metrics:
      receivers: [nop]
      processors: [memory_limiter, batch]
      exporters: [nop]
