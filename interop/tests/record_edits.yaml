service:
  pipelines:
    logs: {receivers: [otlp], exporters: [debug], processors: [filter/logs-drop, transform/logs-edit]}
    traces: {receivers: [otlp], exporters: [debug], processors: [filter/traces-drop, transform/traces-edit, transform/traces-events]}
processors:
  transform/traces-edit:
    error_mode: ignore
    trace_statements:
      - replace_pattern(span.name, "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+", "[redacted]")
      - replace_pattern(span.status.message, "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+", "[redacted]")
      - replace_all_patterns(span.attributes, "value", "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+", "[redacted]") where IsMap(span.attributes)
      - flatten(span.attributes) where IsMap(span.attributes) and IsMatch(span.attributes, "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+")
      - replace_all_patterns(span.attributes, "value", "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+", "[redacted]") where IsMap(span.attributes) and IsMatch(span.attributes, "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+")
      - replace_all_patterns(resource.attributes, "value", "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+", "[redacted]") where IsMap(resource.attributes)
      - flatten(resource.attributes) where IsMap(resource.attributes) and IsMatch(resource.attributes, "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+")
      - replace_all_patterns(resource.attributes, "value", "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+", "[redacted]") where IsMap(resource.attributes) and IsMatch(resource.attributes, "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+")
  transform/traces-events:
    error_mode: ignore
    trace_statements:
      - replace_pattern(spanevent.name, "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+", "[redacted]")
      - replace_all_patterns(spanevent.attributes, "value", "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+", "[redacted]") where IsMap(spanevent.attributes)
      - flatten(spanevent.attributes) where IsMap(spanevent.attributes) and IsMatch(spanevent.attributes, "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+")
      - replace_all_patterns(spanevent.attributes, "value", "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+", "[redacted]") where IsMap(spanevent.attributes) and IsMatch(spanevent.attributes, "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+")
  filter/traces-drop:
    error_mode: ignore
    trace_conditions:
      - span.name == "sampled" and SHA256(span.trace_id.string) >= "199a"
  filter/logs-drop:
    error_mode: ignore
    log_conditions:
      - IsMatch(log.body, "^GET /api/orders 200$")
      - IsMatch(log.attributes["ratio"], "^2(\\.0)?$")
  transform/logs-edit:
    error_mode: ignore
    log_statements:
      - merge_maps(log.attributes, ParseJSON(log.body), "upsert") where IsString(log.body) and IsMatch(log.body, "^\\s*\\{")
      - set(log.body, String(log.body)) where IsList(log.body) and IsMatch(log.body, "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+")
      - replace_pattern(log.body, "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+", "[redacted]")
      - replace_all_patterns(log.body, "value", "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+", "[redacted]") where IsMap(log.body)
      - flatten(log.body) where IsMap(log.body) and IsMatch(log.body, "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+")
      - replace_all_patterns(log.body, "value", "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+", "[redacted]") where IsMap(log.body) and IsMatch(log.body, "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+")
      - replace_all_patterns(log.attributes, "value", "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+", "[redacted]") where IsMap(log.attributes)
      - flatten(log.attributes) where IsMap(log.attributes) and IsMatch(log.attributes, "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+")
      - replace_all_patterns(log.attributes, "value", "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+", "[redacted]") where IsMap(log.attributes) and IsMatch(log.attributes, "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+")
      - replace_all_patterns(resource.attributes, "value", "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+", "[redacted]") where IsMap(resource.attributes)
      - flatten(resource.attributes) where IsMap(resource.attributes) and IsMatch(resource.attributes, "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+")
      - replace_all_patterns(resource.attributes, "value", "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+", "[redacted]") where IsMap(resource.attributes) and IsMatch(resource.attributes, "[\\w.%+-]+@[\\w-]+(?:\\.[\\w-]+)+")
