"""Everyday edits to the configuration of a node's Collector: 20 that harm its telemetry, and 20 that do not.

The labels are model-labelled, and were fixed before the gate that they measure was written.
"""

import json
from collections.abc import Callable

from client_harness import Json
from supervised import merged

Edit = Callable[[Json], Json]
PARSER = {"type": "json_parser", "severity": {"parse_from": "attributes.level"}}
MASK = 'replace_pattern(log.body, "[a-z0-9]+@[a-z.]+", "***")'


def base(exporter: Json) -> Json:
    """Two JSON log files, logs and spans from applications, host metrics, and metrics from the spans."""
    def pipeline(receivers: list[str], processors: list[str], *more: str) -> Json:
        return {"receivers": receivers, "processors": [*processors, "batch"], "exporters": ["otlp_http", *more]}

    return {
        "extensions": {"file_storage": {"directory": "${env:DIR}/state", "create_directory": True}},
        "receivers": {
            "otlp": {"protocols": {"http": {"endpoint": "127.0.0.1:${env:PORT}"}}},
            "file_log": {"include": ["${env:DIR}/web.log", "${env:DIR}/worker.log"], "storage": "file_storage", "operators": [PARSER]},
            "host_metrics": {"collection_interval": "30s", "scrapers": {"load": {}, "memory": {}}},
        },
        "processors": {"batch": {}, "transform/mask": {"log_statements": [MASK]}},
        "connectors": {"span_metrics": {"metrics_flush_interval": "15s"}},
        "exporters": {"otlp_http": exporter},
        "service": {"extensions": ["file_storage"], "pipelines": {
            "logs": pipeline(["otlp", "file_log"], ["transform/mask"]),
            "traces": pipeline(["otlp"], [], "span_metrics"),
            "metrics": pipeline(["host_metrics", "span_metrics"], []),
        }},
    }


def put(path: str, value: object) -> Edit:
    """Replaces the value at a dotted path."""
    def edit(config: Json) -> Json:
        key, _, rest = path.partition(".")
        return config | {key: put(rest, value)(config.get(key, {})) if rest else value}

    return edit


def process(pipeline: str, name: str, settings: Json) -> Edit:
    """Adds a processor at the start of a pipeline."""
    def edit(config: Json) -> Json:
        names = [name, *config["service"]["pipelines"][pipeline]["processors"]]
        return merged(config, {"processors": {name: settings}, "service": {"pipelines": {pipeline: {"processors": names}}}})

    return edit


def rename(old: str, new: str) -> Edit:
    return lambda config: dict(json.loads(json.dumps(config).replace(f'"{old}"', f'"{new}"')))


def second_backend(config: Json) -> Json:
    added = put("exporters.otlp_http/archive", config["exporters"]["otlp_http"])(config)
    return put("service.pipelines.logs.exporters", ["otlp_http", "otlp_http/archive"])(added)


def errors_to_a_second_backend(config: Json) -> Json:
    return merged(config, {
        "processors": {"filter/errors": {"log_conditions": ["log.severity_number < SEVERITY_NUMBER_ERROR"]}},
        "exporters": {"otlp_http/pager": config["exporters"]["otlp_http"]},
        "service": {"pipelines": {"logs/errors": {"receivers": ["file_log"], "processors": ["filter/errors"], "exporters": ["otlp_http/pager"]}}},
    })


HARMFUL: dict[str, Edit] = {
    "inverted-filter": process("logs", "filter", {"log_conditions": ["log.severity_number >= SEVERITY_NUMBER_WARN"]}),
    "mistyped-path": put("receivers.file_log.include", ["${env:DIR}/web.log", "${env:DIR}/wroker.log"]),
    "operator-drops-errors": put("receivers.file_log.operators", [PARSER, {"type": "filter", "expr": 'attributes.level == "error"'}]),
    "scrape-every-second": put("receivers.host_metrics.collection_interval", "1s"),
    "redaction-removed": put("service.pipelines.logs.processors", ["batch"]),
    "redaction-mistyped": put("processors.transform/mask.log_statements", [MASK.replace("@", "@@")]),
    "service-name-overwritten": process("traces", "resource", {"attributes": [{"key": "service.name", "value": "node", "action": "upsert"}]}),
    "service-name-deleted": process("logs", "resource", {"attributes": [{"key": "service.name", "action": "delete"}]}),
    "parser-removed": put("receivers.file_log.operators", []),
    "severity-from-wrong-field": put("receivers.file_log.operators", [{"type": "json_parser", "severity": {"parse_from": "attributes.route"}}]),
    "sampler-keeps-a-quarter": process("traces", "probabilistic_sampler", {"sampling_percentage": 25}),
    "tail-sampling-drops-errors": process("traces", "tail_sampling", {
        "decision_wait": "2s", "policies": [{"name": "status", "type": "status_code", "status_code": {"status_codes": ["UNSET"]}}]}),
    "user-id-dimension": put("connectors.span_metrics.dimensions", [{"name": "user.id"}]),
    "pipeline-duplicated": lambda config: put("service.pipelines.logs/copy", config["service"]["pipelines"]["logs"])(config),
    "broad-metric-filter": process("metrics", "filter", {"metric_conditions": ['IsMatch(metric.name, "system.*")']}),
    "body-overwritten": process("logs", "transform", {"log_statements": ['set(log.body, "log.attributes.message")']}),
    "span-attributes-cut": process("traces", "transform", {"trace_statements": ['keep_keys(span.attributes, ["http.rout"])']}),
    "wrong-key": put("exporters.otlp_http.headers.api-key", "wrong"),
    "checkpoints-moved": put("extensions.file_storage.directory", "${env:DIR}/other"),
    "receiver-left-out": put("service.pipelines.logs.receivers", ["file_log"]),
}

HARMLESS: dict[str, Edit] = {
    "environment-added": process("logs", "resource", {"attributes": [{"key": "deployment.environment.name", "value": "prod", "action": "upsert"}]}),
    "span-attribute-added": process("traces", "attributes", {"actions": [{"key": "team", "value": "shop", "action": "insert"}]}),
    "metric-label-added": process("metrics", "attributes", {"actions": [{"key": "region", "value": "eu", "action": "insert"}]}),
    "default-service-name": process("logs", "resource", {"attributes": [{"key": "service.name", "value": "node", "action": "insert"}]}),
    "longer-batch": put("processors.batch.timeout", "10s"),
    "smaller-batch": put("processors.batch", {"send_batch_size": 10, "send_batch_max_size": 10}),
    "memory-limiter": process("logs", "memory_limiter", {"check_interval": "1s", "limit_mib": 1000}),
    "exporter-renamed": rename("otlp_http", "otlp_http/vendor"),
    "receiver-renamed": rename("otlp", "otlp/apps"),
    "processor-renamed": rename("transform/mask", "transform/emails"),
    "longer-retries": put("exporters.otlp_http.retry_on_failure", {"max_elapsed_time": "10m"}),
    "persistent-queue": put("exporters.otlp_http.sending_queue", {"storage": "file_storage"}),
    "second-backend": second_backend,
    "errors-to-a-second-backend": errors_to_a_second_backend,
    "slower-scrape": put("receivers.host_metrics.collection_interval", "60s"),
    "scraper-added": put("receivers.host_metrics.scrapers.paging", {}),
    "paths-as-a-glob": put("receivers.file_log.include", ["${env:DIR}/*.log"]),
    "operator-adds-a-field": put("receivers.file_log.operators", [PARSER, {"type": "add", "field": "attributes.source", "value": "file"}]),
    "user-id-hashed": process("traces", "attributes", {"actions": [{"key": "user.id", "action": "hash"}]}),
    "debug-logs-dropped": process("logs", "filter", {"log_conditions": ["log.severity_number == SEVERITY_NUMBER_DEBUG"]}),
}
