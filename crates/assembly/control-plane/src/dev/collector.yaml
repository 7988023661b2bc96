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
  pipelines:
    metrics:
      receivers: [hostmetrics]
      exporters: [debug]
