# Metrics: what collects them and what shows them, with limits.
services:
  prometheus:
    image: prom/prometheus:v3.1.0@sha256:6559acbd5d770b15bb3c954629ce190ac3cbbdb2b7f1c30f0385c4e05104e218
    user: "65534:65534"
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.retention.time=15d
    configs:
      - source: prometheus
        target: /etc/prometheus/prometheus.yml
    volumes: [metrics:/prometheus]
    ports: ["127.0.0.1:9090:9090"]
    read_only: true
    tmpfs: /tmp:size=64m,mode=1777
    cap_drop: [ALL]
    security_opt: ["no-new-privileges=true"]
    logging: {driver: local, options: {max-size: 20m, max-file: "5"}}
    ulimits: {nofile: {soft: 65536, hard: 65536}}
    deploy:
      resources:
        limits: {cpus: "1.5", memory: 2G}
        reservations: {cpus: "0.25", memory: 512M}

  grafana:
    image: grafana/grafana:11.4.0
    environment:
      GF_SECURITY_ADMIN_PASSWORD__FILE: /run/secrets/grafana_admin
      GF_SERVER_ROOT_URL: https://grafana.example/
    secrets: [grafana_admin]
    ports: ["3000:3000"]
    depends_on: [prometheus]
    extra_hosts: ["ldap.example=10.20.0.5"]
    dns: []
    tty: false

configs:
  prometheus:
    content: |
      global: {scrape_interval: 15s}
      scrape_configs:
        - job_name: self
          static_configs: [{targets: ["localhost:9090"]}]
        - job_name: app
          relabel_configs:
            - {source_labels: [__address__], regex: (.*), replacement: $${1}:9100}

secrets:
  grafana_admin:
    external: true

volumes:
  metrics:
