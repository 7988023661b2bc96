# PostgreSQL on the guest, and the same web app on each host.
x-app: &app
  image: lab/postgres:15
  entrypoint: [httpd, -f, -p, "80", -h, /www]
  init: true
  restart: unless-stopped
  environment: {PGHOST: db, PGUSER: notes, PGPASSWORD: notes-password}
  tmpfs: [/var/lib/postgresql/data]
  configs:
    - {source: notes, target: /www/cgi-bin/notes, mode: 0755}
    - {source: relay, target: /www/cgi-bin/relay, mode: 0755}
services:
  db:
    image: lab/postgres:15
    restart: on-failure
    environment: {POSTGRES_USER: notes, POSTGRES_PASSWORD: notes-password}
    volumes: ["data:/var/lib/postgresql/data"]
    deploy: {placement: {constraints: [node.hostname == guest]}}
    x-muster: {deadline: 10m}
  near:
    <<: *app
    ports: ["8080:80"]
    deploy: {placement: {constraints: [node.hostname == guest]}}
    x-muster: {deadline: 10m, domains: {name: near.notes.test, port: 80}}
  far:
    <<: *app
    deploy: {placement: {constraints: [node.hostname == h1]}}
    x-muster: {deadline: 10m, domains: {name: far.notes.test, port: 80}}
volumes:
  data:
configs:
  notes:
    content: |
      #!/bin/sh
      printf 'content-type: text/plain\r\n\r\n'
      [ -z "$$QUERY_STRING" ] || psql -qc "CREATE TABLE IF NOT EXISTS notes (body text PRIMARY KEY);
        INSERT INTO notes VALUES ('$$QUERY_STRING') ON CONFLICT DO NOTHING"
      PGCONNECT_TIMEOUT=20 psql -Atc 'SELECT body FROM notes' 2>&1
  relay:
    content: |
      #!/bin/sh
      printf 'content-type: text/plain\r\n\r\n'
      timeout 25 wget -qO- http://far/cgi-bin/notes 2>&1
