# change: receivers::otlp::protocols::grpc::max_recv_msg_size_mib: 4
# drift: receivers.otlp.protocols.grpc.max_recv_msg_size_mib
receivers:
  otlp:
    protocols:
      grpc:
        endpoint: 127.0.0.1:0
        max_recv_msg_size_mib: 32
        max_concurrent_streams: 0
        include_metadata: true
        keepalive:
          server_parameters: {max_connection_age: 120s, max_connection_age_grace: 0s}
          enforcement_policy: {min_time: 10s, permit_without_stream: false}
exporters:
  nop:
service:
  pipelines:
    traces:
      receivers: [otlp]
      exporters: [nop]
