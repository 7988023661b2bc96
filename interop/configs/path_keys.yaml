# change: processors::batch::timeout: 6s
# drift: processors.batch.timeout
receivers::nop:
processors:
  batch::timeout: 5s
  batch::send_batch_size: 512
exporters::nop:
service::pipelines:
  logs::receivers: [nop]
  logs::processors: [batch]
  logs::exporters: [nop]
