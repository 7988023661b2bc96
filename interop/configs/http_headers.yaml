# change: exporters::otlphttp::headers: [{name: x-other, value: abc}]
# drift: exporters.otlphttp.headers.x-team
receivers:
  nop:
exporters:
  otlphttp:
    endpoint: http://${env:SINK}/otlp
    encoding: json
    compression: none
    headers:
      x-team: abc
service:
  pipelines:
    traces:
      receivers: [nop]
      exporters: [otlphttp]
