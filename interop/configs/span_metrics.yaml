# change: connectors::spanmetrics::histogram::explicit::buckets: [100us, 10ms, 1s, 2m]
# drift: connectors.spanmetrics.histogram.explicit.buckets
receivers:
  nop:
connectors:
  spanmetrics:
    namespace: ""
    histogram:
      unit: ms
      explicit:
        buckets: [100us, 10ms, 1000ms, 60s]
    dimensions:
      - {name: http.method, default: GET}
      - name: http.status_code
    exemplars: {enabled: false}
    metrics_flush_interval: 60s
exporters:
  nop:
service:
  pipelines:
    traces: {receivers: [nop], exporters: [spanmetrics]}
    metrics/spans: {receivers: [spanmetrics], exporters: [nop]}
