# change: processors::transform::trace_statements: [{context: span, statements: ['truncate_all(attributes, 64)']}]
# drift: processors.transform.trace_statements
receivers:
  nop:
processors:
  transform:
    error_mode: silent
    trace_statements:
      - context: Span
        statements:
          - truncate_all(attributes, 4096)
exporters:
  nop:
service:
  pipelines:
    traces:
      receivers: [nop]
      processors: [transform]
      exporters: [nop]
