# change: receivers::hostmetrics::collection_interval: 10s
# drift: receivers.hostmetrics.collection_interval
receivers:
  hostmetrics:
    collection_interval: 120s
    initial_delay: 60s
    scrapers:
      cpu:
        metrics:
          system.cpu.utilization: {enabled: true}
      memory:
      load: {cpu_average: true}
      filesystem:
        exclude_mount_points:
          match_type: regexp
          mount_points: [/dev/.*, /proc/.*]
      network: {}
exporters:
  nop:
service:
  pipelines:
    metrics:
      receivers: [hostmetrics]
      exporters: [nop]
