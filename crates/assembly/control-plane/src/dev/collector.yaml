# Measures this machine and logs how much it collected. It opens no port and sends nothing.
receivers:
  hostmetrics:
    collection_interval: 5s
    scrapers:
      load: {}
      memory: {}
exporters:
  debug: {}
service:
  telemetry:
    metrics:
      # The default reader listens on port 8888, which a Collector that runs as a service already uses.
      readers: []
  pipelines:
    metrics:
      receivers: [hostmetrics]
      exporters: [debug]
