# change: receivers::filelog::operators: [{type: json_parser}]
# drift: receivers.filelog.operators
receivers:
  filelog:
    include: ${env:WORK}/access.log
    operators:
      - type: regex_parser
        regex: '^(?P<time>\S+) (?P<status>\d+) (?P<message>.*)$$'
        timestamp: {parse_from: attributes.time, layout: "%Y-%m-%dT%H:%M:%S"}
        severity:
          parse_from: attributes.status
          mapping: {error: 5xx, warn: [404, {min: 400, max: 403}]}
      - {type: move, from: attributes.message, to: body}
      - {type: remove, field: attributes.time}
exporters:
  nop:
service:
  pipelines:
    logs:
      receivers: [filelog]
      exporters: [nop]
