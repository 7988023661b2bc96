# A file as it lies beside code, for one machine.
version: "2.4"
services:
  app:
    build:
      context: .
      target: dev
    volumes:
      - .:/app
      - /app/node_modules
      - /var/run/docker.sock:/var/run/docker.sock
    ports:
      - "3000"
      - 8000-8010:80
    network_mode: host
    privileged: true
    pid: host
    develop:
      watch: [{path: ., action: sync, target: /app}]
    enviroment:
      DEBUG: "1"
    command: npm install && npm run dev
    depends_on:
      - databse
      - migrate
  database:
    image: postgres:16
    dns: 8.8.8.8
    restart: maybe
    healthcheck:
      test: [pg_isready]
      interval: 10
    networks:
      proxy:
        ipv4_address: 172.20.0.5
    deploy:
      mode: global
      placement:
        constraints: ["node.role == manager"]
  migrate:
    image: app/migrate
    gpus: all
    depends_on:
      database: {condition: service_completed_successfully}
networks:
  proxy:
    external: true
