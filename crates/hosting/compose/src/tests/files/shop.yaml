# A shop as it is in every place; shop.prod.yaml goes over it.
name: shop

x-logging: &logging
  driver: json-file
  options: {max-size: 10m}

x-app: &app
  image: registry.example/shop/app:${TAG:-latest}
  env_file: [shop.env]
  logging: *logging
  restart: unless-stopped
  stop_grace_period: 30s

services:
  web:
    <<: *app
    command: serve --port 8000
    environment: &env
      STAGE: dev
      WORKERS: 2
    ports: ["8000:8000"]
    networks: [edge, inner]
    depends_on: [cache]
    labels: {team: shop}

  worker:
    <<: *app
    profiles: [workers]
    command: work
    environment:
      <<: *env
      QUEUE: default
    networks: [inner]

  mailer:
    extends: {service: worker}
    environment: {QUEUE: mail}
    profiles: [mail]

  cache:
    image: valkey/valkey:8
    command: valkey-server --save "" --maxmemory 100mb
    networks: [inner]
    healthcheck: {test: [CMD, valkey-cli, ping], interval: 5s, retries: 10}

networks:
  edge:
  inner: {internal: true}
