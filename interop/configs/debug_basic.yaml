# change: exporters::debug::verbosity: normal
# drift: exporters.debug.verbosity
receivers:
  nop:
exporters:
  debug:
    verbosity: basic
    use_internal_logger: false
service:
  pipelines:
    logs:
      receivers: [nop]
      exporters: [debug]
