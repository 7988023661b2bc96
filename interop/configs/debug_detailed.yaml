# change: exporters::debug::verbosity: basic
# drift: exporters.debug.verbosity
receivers:
  nop:
exporters:
  debug:
    verbosity: detailed
    sampling_initial: 5
    sampling_thereafter: 200
service:
  pipelines:
    traces:
      receivers: [nop]
      exporters: [debug]
