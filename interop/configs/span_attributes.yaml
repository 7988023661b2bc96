# change: processors::attributes::include::services: [Checkout]
# drift: processors.attributes.include.services
receivers:
  nop:
processors:
  attributes:
    include: {match_type: strict, services: [checkout]}
    actions:
      - {key: user.email, action: hash}
      - {key: retries, value: 0, action: INSERT}
      - {key: released, value: "2024-03-01", action: upsert}
      - {key: http.status_code, action: convert, converted_type: int}
exporters:
  nop:
service:
  pipelines:
    traces:
      receivers: [nop]
      processors: [attributes]
      exporters: [nop]
