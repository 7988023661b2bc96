# change: receivers::filelog::max_log_size: 2MB
# drift: receivers.filelog.max_log_size
receivers:
  filelog:
    include: ["${env:WORK}/logs/*.log"]
    exclude: []
    start_at: beginning
    include_file_path: true
    include_file_name: false
    max_log_size: 2MiB
    fingerprint_size: 1kb
    encoding: UTF-8
    multiline:
      line_start_pattern: ^\d{4}-
    attributes: {log.source: app}
exporters:
  nop:
service:
  pipelines:
    logs:
      receivers: [filelog]
      exporters: [nop]
