# change: processors::batch::timeout: 61s
# drift: processors.batch.timeout
receivers:
  nop:
processors:
  batch:
    timeout: 60s
    send_batch_size: 10_000
    send_batch_max_size: 0
  batch/fast: {timeout: 0.25s, metadata_keys: [Tenant-ID], metadata_cardinality_limit: 1e3}
  batch/slow: {timeout: 1.5h}
  batch/micro: {timeout: 500us}
  batch/nanos: {timeout: 2000000}
  batch/off: {timeout: 0}
exporters:
  nop:
service:
  pipelines:
    traces:
      receivers: [nop]
      processors: [batch, batch/fast, batch/slow, batch/micro, batch/nanos, batch/off]
      exporters: [nop]
