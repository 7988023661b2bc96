# A poll: two pages, a queue, a worker and a database.
name: poll

services:
  vote:
    image: registry.example/poll/vote:${POLL_TAG:-1.0}
    depends_on: [redis]
    ports: ["5000:80"]
    networks: [front, back]
    deploy:
      replicas: 2
      update_config:
        order: start-first
        parallelism: 2
    x-muster:
      health:
        http: {port: 80, path: /}
        interval: 15s

  result:
    image: registry.example/poll/result:${POLL_TAG:-1.0}
    entrypoint: nodemon --inspect=0.0.0.0 server.js
    ports:
      - 5001:80
      - 127.0.0.1:9229:9229
    networks: [front, back]
    depends_on:
      db: {condition: service_healthy}

  worker:
    image: registry.example/poll/worker:${POLL_TAG:-1.0}
    networks: [back]
    depends_on:
      redis: {condition: service_healthy}
      db: {condition: service_healthy}
    deploy:
      replicas: 3
      restart_policy: {condition: on-failure, max_attempts: 5}

  redis:
    image: redis:alpine
    networks: [back]
    healthcheck:
      test: ["CMD-SHELL", "redis-cli ping | grep PONG"]
      interval: "5s"

  db:
    image: postgres:17-alpine
    environment:
      POSTGRES_USER: postgres
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:?must be set}
    shm_size: 128mb
    volumes: ["db-data:/var/lib/postgresql/data"]
    networks: [back]
    healthcheck:
      test: pg_isready -U postgres
      interval: 5s
    stop_grace_period: 1m

  seed:
    image: registry.example/poll/seed
    profiles: [seed]
    depends_on: [vote]
    networks: [front]
    restart: "no"

volumes:
  db-data:

networks:
  front:
  back:
