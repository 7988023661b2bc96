# change: exporters::otlp_grpc::sending_queue::batch::min_size: 1
# drift: exporters.otlp_grpc.sending_queue.batch.min_size
receivers:
  nop:
exporters:
  otlp_grpc:
    endpoint: ${env:SINK}
    tls: {insecure: true}
    sending_queue:
      sizer: items
      queue_size: 100000
      block_on_overflow: true
      batch: {flush_timeout: 1000ms, min_size: 2048, sizer: items}
service:
  pipelines:
    logs:
      receivers: [nop]
      exporters: [otlp_grpc]
