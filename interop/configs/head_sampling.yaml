# change: processors::probabilistic_sampler::sampling_percentage: 33.4
# drift: processors.probabilistic_sampler.sampling_percentage
receivers:
  nop:
processors:
  probabilistic_sampler:
    sampling_percentage: 33.333333333
    hash_seed: 0x16
    mode: hash_seed
    fail_closed: false
exporters:
  nop:
service:
  pipelines:
    traces:
      receivers: [nop]
      processors: [probabilistic_sampler]
      exporters: [nop]
