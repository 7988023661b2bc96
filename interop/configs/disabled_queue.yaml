# change: exporters::otlphttp::sending_queue::enabled: true
# drift: exporters.otlphttp.sending_queue.enabled
receivers:
  nop:
exporters:
  otlphttp:
    endpoint: http://${env:SINK}
    sending_queue: {enabled: false, queue_size: 100}
    retry_on_failure: {enabled: false}
service:
  pipelines:
    traces:
      receivers: [nop]
      exporters: [otlphttp]
