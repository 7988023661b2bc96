"""Everyday edits to the configuration of a node's Collector: 30 that harm its telemetry, and 30 that do not.

The labels are model-labelled, and were fixed before the gate that they measure was written. Ten of each kind apply to
`metrics_base`, and adapt an edit from the public repository that their comment names.
"""

import json
from collections.abc import Callable

from client_harness import Json
from supervised import merged

Edit = Callable[[Json], Json]
PARSER = {"type": "json_parser", "severity": {"parse_from": "attributes.level"}}
MASK = 'replace_pattern(log.body, "[a-z0-9]+@[a-z.]+", "***")'
KEPT_METRICS = "shop_.*|process_.*"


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


def keep(names: str) -> Json:
    return {"source_labels": ["__name__"], "regex": names, "action": "keep"}


def scraper(job: str, **settings: object) -> Json:
    return {"config": {"scrape_configs": [{"job_name": job, "scrape_interval": "30s", "static_configs": [{"targets": ["${env:TARGET}"]}], **settings}]}}


def metrics_base(exporter: Json) -> Json:
    """Metrics from applications' SDKs, and from one Prometheus target."""
    return {
        "receivers": {
            "otlp": {"protocols": {"http": {"endpoint": "127.0.0.1:${env:PORT}"}}},
            "prometheus": scraper("broker", metric_relabel_configs=[keep(KEPT_METRICS)]),
        },
        "processors": {"batch": {}},
        "exporters": {"otlp_http": exporter},
        "service": {"pipelines": {"metrics": {"receivers": ["otlp", "prometheus"], "processors": ["batch"], "exporters": ["otlp_http"]}}},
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


def scrape(**settings: object) -> Edit:
    """Changes settings of the Prometheus job."""
    def edit(config: Json) -> Json:
        [job] = config["receivers"]["prometheus"]["config"]["scrape_configs"]
        return put("receivers.prometheus.config.scrape_configs", [job | settings])(config)

    return edit


def relabel(rule: Json) -> Edit:
    return scrape(metric_relabel_configs=[keep(KEPT_METRICS), rule])


def transform_metrics(statement: str) -> Edit:
    return process("metrics", "transform", {"metric_statements": [statement]})


def second_scraper(config: Json) -> Json:
    added = put("receivers.prometheus/ads", scraper("ads", metrics_path="/ads/metrics"))(config)
    return put("service.pipelines.metrics.receivers", ["otlp", "prometheus", "prometheus/ads"])(added)


HARMFUL_ON_METRICS: dict[str, Edit] = {
    # open-telemetry/opentelemetry-collector-contrib, issue 32964. Every scrape of a larger target fails.
    "sample-limit": scrape(sample_limit=100),
    # castai/kvisor, 4e9e3144. The series of different routes collide.
    "route-deleted": transform_metrics('delete_key(datapoint.attributes, "http.route")'),
    # castai/kvisor, 4e9e3144. The series of a service's replicas collide.
    "instance-id-deleted": transform_metrics('delete_key(resource.attributes, "service.instance.id")'),
    # castai/kvisor, 4e9e3144. The applications' own metrics are not on the list.
    "only-request-durations": process("metrics", "filter", {"metric_conditions": ['not IsMatch(metric.name, "(http|rpc)[.].*[.]duration")']}),
    # signalfx/splunk-otel-collector-chart, 0ec7c96d, which was reverted.
    "namespace-label-deleted": process("metrics", "attributes", {"actions": [{"key": "namespace", "action": "delete"}]}),
    # signalfx/splunk-otel-collector-chart, the fault that b65adcc5 fixed: one application's list applies to every target.
    "keep-list-of-another-app": scrape(metric_relabel_configs=[keep("(istio|envoy|pilot)_.*")]),
    # signalfx/splunk-otel-collector-chart, 5135cbd6. Here it takes the buckets that hold the p99.
    "slow-buckets-dropped": relabel({"source_labels": ["__name__", "le"], "regex": r"shop_query_seconds_bucket;[1-9].*", "action": "drop"}),
    # prometheus/prometheus, the mistake that pull request 5648 describes: the metric's name is a label too.
    "labelkeep-without-the-name": relabel({"regex": "job|instance|queue|namespace|le", "action": "labelkeep"}),
    # GoogleCloudPlatform/otlp-k8s-ingest, the rename that 1e18a03 undid.
    "metric-renamed": transform_metrics('set(metric.name, "shop/orders") where metric.name == "shop.orders"'),
    # GoogleCloudPlatform/otlp-k8s-ingest, the aggregation that 806d321 undid. Errors are summed with successes.
    "labels-aggregated": transform_metrics('aggregate_on_attributes("sum", ["http.request.method"]) where metric.name == "shop.requests"'),
}

HARMLESS_ON_METRICS: dict[str, Edit] = {
    # open-telemetry/opentelemetry-demo, db4cfd38.
    "description-unified": transform_metrics('set(metric.description, "Time to answer a request") where metric.name == "http.server.request.duration"'),
    # open-telemetry/opentelemetry-demo, 15136d77.
    "second-scraper": second_scraper,
    # signalfx/splunk-otel-collector-chart, 2f4ca14a.
    "collector-mode-added": process("metrics", "resource", {"attributes": [{"key": "otelcol.service.mode", "value": "agent", "action": "insert"}]}),
    # signalfx/splunk-otel-collector-chart, bbdd7360.
    "scrape-every-ten-seconds": scrape(scrape_interval="10s"),
    # signalfx/splunk-otel-collector-chart, 38857b08.
    "build-info-kept": scrape(metric_relabel_configs=[keep(f"{KEPT_METRICS}|broker_build_info")]),
    # GoogleCloudPlatform/otlp-k8s-ingest, config/collector.yaml.
    "version-label-added": transform_metrics('set(datapoint.attributes["version"], "0.6.0") where metric.name == "shop.orders"'),
    # GoogleCloudPlatform/otlp-k8s-ingest, config/collector.yaml.
    "resource-copied-to-points": transform_metrics(
        'set(datapoint.attributes["release"], resource.attributes["service.version"]) where resource.attributes["service.version"] != nil'),
    # GoogleCloudPlatform/otlp-k8s-ingest, config/collector.yaml.
    "batches-of-200-points": put("processors.batch", {"send_batch_size": 200, "send_batch_max_size": 200, "timeout": "5s"}),
    # castai/kvisor, 4e9e3144. No source has such metrics.
    "cluster-metrics-excluded": process("metrics", "filter", {"metric_conditions": ['IsMatch(metric.name, "^(k8s[.]|kube_)")']}),
    # Azure/prometheus-collector, pull request 260. No series comes near these limits.
    "label-limits": scrape(label_limit=63, label_name_length_limit=511, label_value_length_limit=1023),
}

ON_METRICS = HARMFUL_ON_METRICS | HARMLESS_ON_METRICS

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
    **HARMFUL_ON_METRICS,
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
    **HARMLESS_ON_METRICS,
}
