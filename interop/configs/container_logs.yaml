# change: receivers::file_log/pods::start_at: beginning
# drift: receivers.file_log/pods.start_at
receivers:
  file_log/pods:
    include: ["${env:WORK}/pods/*/*/*.log"]
    start_at: end
    include_file_path: true
    retry_on_failure: {enabled: true}
    operators:
      - {type: container, id: runtime, max_log_size: 100KiB}
      - type: router
        routes:
          - {expr: 'body matches "^{"', output: json}
        default: tag
      - {type: json_parser, id: json, parse_to: attributes, output: tag, on_error: send_quiet}
      - {type: add, id: tag, field: 'resource["k8s.cluster.name"]', value: staging}
      - {type: recombine, combine_field: body, is_first_entry: 'body matches "^[A-Z]"', force_flush_period: 60s}
exporters:
  nop:
service:
  pipelines:
    logs:
      receivers: [file_log/pods]
      exporters: [nop]
