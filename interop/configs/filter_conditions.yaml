# change: processors::filter/noise::error_mode: propagate
# drift: processors.filter/noise.error_mode
receivers:
  nop:
processors:
  filter/noise:
    error_mode: IGNORE
    traces:
      span:
        - attributes["http.route"] == "/healthz"
        - >-
          IsMatch(name, "^OPTIONS")
          and kind == SPAN_KIND_SERVER
  filter/inferred:
    trace_conditions:
      - span.name == "ping"
      - resource.attributes["env"] == "test"
exporters:
  nop:
service:
  pipelines:
    traces:
      receivers: [nop]
      processors: [filter/noise, filter/inferred]
      exporters: [nop]
