# The Collector with Muster's supervisor as its main process, for the chart muster-collector.
ARG MUSTER=muster:0.3.0
FROM ${MUSTER} AS muster

FROM otel/opentelemetry-collector-contrib:0.167.0
COPY --from=muster /usr/bin/muster /usr/bin/muster
ENTRYPOINT ["/usr/bin/muster"]
CMD ["supervisor", "--config", "/etc/muster/supervisor.yaml"]
