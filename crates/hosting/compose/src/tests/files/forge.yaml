# A forge for code on a host of its own. Its ports are not quoted, which is a trap for readers of YAML 1.1.
name: forge
services:
  server:
    image: gitea/gitea:1.22
    hostname: git
    init: false
    environment: {USER_UID: 1000, USER_GID: 1000, ROOT: "yes", QUIET: no, VERSION: 1.10}
    ports:
      - 22:22
      - 3000-3001:3000-3001
      - target: 53
        published: 5353
        protocol: udp
        mode: host
    volumes:
      - data:/data
      - /etc/localtime:/etc/localtime:ro
    links: ["db:db"]
    x-muster:
      singleton: true
      allow_host_paths: true
      deadline: 5m
      placement: {host: forge-1, selector: "disk=ssd,!drained", spread: rack}
      health: {tcp: 3000}
  db:
    image: postgres:17
    container_name: forge-db
    environment: [POSTGRES_HOST_AUTH_METHOD=trust]
    volumes: [pg:/var/lib/postgresql/data]
    stop_signal: int
    x-muster:
      update_order: stop_first
      placement: {host: forge-1}
volumes:
  data:
    driver: local
    driver_opts: {type: nfs, o: "addr=10.0.0.9,rw", device: ":/exports/forge"}
  pg: {}
