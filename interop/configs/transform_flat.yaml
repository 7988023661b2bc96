# change: processors::transform::log_statements: ['set(log.severity_text, "INFO")', 'limit(log.attributes, 5, [])']
# drift: processors.transform.log_statements
receivers:
  nop:
processors:
  transform:
    log_statements:
      - set(log.severity_text, "INFO")
      - replace_pattern(log.attributes["path"], "^/(users)/[0-9]+", "/$$1/{id}")
exporters:
  nop:
service:
  pipelines:
    logs:
      receivers: [nop]
      processors: [transform]
      exporters: [nop]
