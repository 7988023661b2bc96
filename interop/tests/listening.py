"""The HTTP server that the tests' backends and targets are built on."""

import http.server


class HttpServer(http.server.ThreadingHTTPServer):
    """Each request is a connection. Beyond Python's default backlog of five, the kernel drops them, and exporters stall for seconds."""

    request_queue_size = 128
