# It exceeds its limit once for each signal: in a child process on SIGUSR1, and in its main process on SIGUSR2.
services:
  worker:
    image: lab/busybox:1
    command:
      - sh
      - -c
      - |
        trap 'dd if=/dev/zero of=/dev/null bs=128M count=1' USR1
        trap 'exec dd if=/dev/zero of=/dev/null bs=128M count=1' USR2
        while :; do sleep 3600 & wait; done
    mem_limit: 48m
    restart: unless-stopped
    # It ignores SIGTERM, so an ordinary stop also ends with code 137.
    stop_grace_period: 1s
    network_mode: none
    deploy: {placement: {constraints: [node.hostname == guest]}}
    x-muster: {deadline: 10m}
