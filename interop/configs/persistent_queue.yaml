# change: exporters::otlphttp::sending_queue::enabled: false
# drift: exporters.otlphttp.sending_queue
receivers:
  nop:
extensions:
  file_storage/queue:
    directory: ${env:WORK}/queue
    create_directory: true
    directory_permissions: "0700"
    compaction: {on_start: true, directory: "${env:WORK}"}
exporters:
  otlphttp:
    endpoint: http://${env:SINK}
    sending_queue:
      enabled: true
      storage: file_storage/queue
      queue_size: 5000
service:
  extensions: [file_storage/queue]
  pipelines:
    traces:
      receivers: [nop]
      exporters: [otlphttp]
