# change: exporters::file::rotation::max_days: 30
# drift: exporters.file.rotation.max_days
receivers:
  nop:
exporters:
  file:
    path: ${env:WORK}/archive.json
    flush_interval: 5
    rotation: {max_megabytes: 10, max_days: 3, localtime: true}
  file/defaults:
    path: ${env:WORK}/defaults.json
    rotation:
service:
  pipelines:
    logs:
      receivers: [nop]
      exporters: [file, file/defaults]
