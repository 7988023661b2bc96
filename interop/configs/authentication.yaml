# change: receivers::otlp::protocols::http::auth::authenticator: bearertokenauth/old
# drift: receivers.otlp.protocols.http.auth.authenticator
extensions:
  bearertokenauth: {scheme: Bearer, token: example}
  bearertokenauth/old: {tokens: [first, second]}
  health_check: {endpoint: "127.0.0.1:0", path: /health}
receivers:
  otlp:
    protocols:
      http:
        endpoint: 127.0.0.1:0
        auth: {authenticator: bearertokenauth}
exporters:
  nop:
service:
  extensions: [bearertokenauth, bearertokenauth/old, health_check]
  pipelines:
    traces:
      receivers: [otlp]
      exporters: [nop]
