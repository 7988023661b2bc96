# change: processors::tail_sampling::decision_wait: 30s
# drift: processors.tail_sampling.decision_wait
receivers:
  nop:
processors:
  tail_sampling:
    decision_wait: 90s
    num_traces: 1000
    policies:
      - {name: errors, type: status_code, status_code: {status_codes: [ERROR]}}
      - {name: slow, type: latency, latency: {threshold_ms: 800}}
      - name: checkout
        type: and
        and:
          and_sub_policy:
            - {name: route, type: string_attribute, string_attribute: {key: http.route, values: [/pay]}}
            - {name: share, type: probabilistic, probabilistic: {sampling_percentage: 12.5}}
exporters:
  nop:
service:
  pipelines:
    traces:
      receivers: [nop]
      processors: [tail_sampling]
      exporters: [nop]
