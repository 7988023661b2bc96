# What is different in production.
services:
  web:
    environment: [STAGE=prod, WORKERS=8]
    ports: !override
      - "${WEB_PORT:?}:8000"
    networks:
      edge: {aliases: [shop]}
    depends_on:
      cache: {condition: service_healthy}
    labels: [tier=front]
    logging: {options: {max-file: 3}}
    deploy:
      replicas: 4
      resources: {limits: {memory: 512m}}
  worker:
    environment: {STAGE: prod}
    deploy: {replicas: 6}
    x-muster: {placement: {selector: "role=worker"}}
  cache:
    command: !reset null
    healthcheck: {interval: 10s}
