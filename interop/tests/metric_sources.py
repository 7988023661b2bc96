"""Applications that export metrics as an OpenTelemetry SDK does, and one that Prometheus scrapes."""

import contextlib
import http.client
import http.server
import itertools
import json
import random
import threading
import time
import uuid

from client_harness import Json
from listening import HttpServer
from sampled import attribute
from world import World

# The default of the SDKs.
EXPORT_SECONDS = 60
RETRY_DELAYS = [1, 2, 4, 8]
CUMULATIVE = 2
BOUNDS = [0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1, 2.5, 5, 7.5, 10]
REQUESTS = list(itertools.product(["/cart", "/orders/{id}", "/search"], ["GET", "POST"], [200, 500]))


def attributes(values: dict[str, str | int]) -> list[Json]:
    return [attribute(key, value) if isinstance(value, str) else {"key": key, "value": {"intValue": str(value)}} for key, value in values.items()]


class Sdk:
    """One instance of a service, with cumulative metrics."""

    def __init__(self, port: int, service: str) -> None:
        self.port = port
        self.service = service
        self.instance = str(uuid.uuid4())
        self.started = time.time_ns()
        self.random = random.Random(service)
        self.buckets = {request: [0] * (len(BOUNDS) + 1) for request in REQUESTS}
        self.orders = {"card": 0, "invoice": 0}
        self.accepted_exports = 0

    def serve_requests(self) -> None:
        for counts in self.buckets.values():
            for bucket in self.random.choices(range(len(BOUNDS)), k=20):
                counts[bucket] += 1
        for method in self.orders:
            self.orders[method] += self.random.randint(1, 30)

    def collect(self) -> Json:
        times = {"startTimeUnixNano": str(self.started), "timeUnixNano": str(time.time_ns())}

        def point(value: int, labels: dict[str, str | int]) -> Json:
            return times | {"asInt": str(value), "attributes": attributes(labels)}

        durations, requests = [], []
        for (route, method, status), counts in self.buckets.items():
            labels: dict[str, str | int] = {"http.route": route, "http.request.method": method, "http.response.status_code": status, "url.scheme": "http"}
            seconds = sum(count * bound for count, bound in zip(counts, BOUNDS, strict=False))
            durations.append(times | {"attributes": attributes(labels), "count": sum(counts), "sum": seconds, "bucketCounts": counts, "explicitBounds": BOUNDS})
            requests.append(point(sum(counts), labels))
        orders = [point(count, {"payment.method": method}) for method, count in self.orders.items()]
        memory = [point(self.random.randrange(10**8), {"jvm.memory.type": kind}) for kind in ("heap", "non_heap")]
        counter = {"aggregationTemporality": CUMULATIVE, "isMonotonic": True}
        metrics = [
            {"name": "http.server.request.duration", "description": "Duration of HTTP server requests.", "unit": "s",
             "histogram": {"aggregationTemporality": CUMULATIVE, "dataPoints": durations}},
            {"name": "shop.requests", "unit": "{request}", "sum": counter | {"dataPoints": requests}},
            {"name": "shop.orders", "unit": "{order}", "sum": counter | {"dataPoints": orders}},
            {"name": "jvm.memory.used", "unit": "By", "sum": {"aggregationTemporality": CUMULATIVE, "dataPoints": memory}},
        ]
        resource = attributes({
            "service.name": self.service, "service.instance.id": self.instance, "service.version": "1.4.2",
            "telemetry.sdk.name": "opentelemetry", "telemetry.sdk.language": "java",
        })
        return {"resourceMetrics": [{"resource": {"attributes": resource}, "scopeMetrics": [{"scope": {"name": "shop"}, "metrics": metrics}]}]}

    def send(self, request: Json) -> bool:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=10)) as link:
            try:
                link.request("POST", "/v1/metrics", json.dumps(request), {"content-type": "application/json"})
                return link.getresponse().status == 200
            except (OSError, http.client.HTTPException):
                return False

    def run(self, done: threading.Event, delay: float) -> None:
        began = time.monotonic() + delay
        for export in itertools.count():
            if done.wait(max(0.0, began + export * EXPORT_SECONDS - time.monotonic())):
                return
            self.serve_requests()
            request = self.collect()
            for pause in [0, *RETRY_DELAYS]:
                if not done.wait(pause) and self.send(request):
                    self.accepted_exports += 1
                    break


def exposition(series: int, age: int) -> str:
    """This many series in Prometheus's text format. Their values change with the age, in seconds."""
    histogram = [f'shop_query_seconds_bucket{{le="{bound}"}} {age * rank}' for rank, bound in enumerate([*BOUNDS, "+Inf"], 1)]
    histogram += [f"shop_query_seconds_sum {age * 28.5}", f"shop_query_seconds_count {age * len(histogram)}"]
    families = {
        "shop_query_seconds histogram": histogram,
        "process_cpu_seconds_total counter": [f"process_cpu_seconds_total {age / 50}"],
        "process_open_fds gauge": [f"process_open_fds {20 + age % 7}"],
        "go_goroutines gauge": [f"go_goroutines {30 + age % 11}"],
        "broker_build_info gauge": ['broker_build_info{version="3.1.0"} 1'],
    }
    queues = range(series - sum(len(samples) for samples in families.values()))
    families["shop_queue_messages gauge"] = [
        f'shop_queue_messages{{queue="queue-{index // 2}",namespace="{["shop", "billing"][index % 2]}"}} {(age + index) % 40}' for index in queues
    ]
    return "".join(f"# TYPE {family}\n" + "".join(f"{sample}\n" for sample in samples) for family, samples in families.items())


class ScrapeTarget(HttpServer):
    """Serves `series` series at /metrics, and those of another application at /ads/metrics."""

    def __init__(self, world: World, series: int) -> None:
        started = time.monotonic()

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                age = int(time.monotonic() - started)
                body = f"# TYPE ads_served_total counter\nads_served_total {age}\n" if self.path == "/ads/metrics" else exposition(series, age)
                with contextlib.suppress(ConnectionError):
                    self.send_response(200)
                    self.send_header("content-type", "text/plain; version=0.0.4")
                    self.end_headers()
                    self.wfile.write(body.encode())

            def log_message(self, *_: object) -> None:
                pass

        super().__init__(("127.0.0.1", 0), Handler)
        self.address = f"127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, daemon=True).start()
        world.later(self.shutdown)
