# Alerts for a Muster server, for Prometheus. Take what suits you; the times and bounds are for a fleet of thousands.
# Scrape /metrics of the console's port with any role's API token, or start the server with --public-metrics.
groups:
  - name: muster
    rules:
      - alert: MusterDown
        expr: absent(muster_build_info) or up{job="muster"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: Nobody can be asked how the Muster server is
      - alert: MusterDatabaseTakesNoWrites
        expr: muster_write_behind_failing == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The database takes no writes; new agents are turned away. See the server's log and muster doctor
      - alert: MusterWritesFallBehind
        expr: muster_write_behind_age_seconds > 30 or muster_write_behind_bytes > 32e6
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: What agents report waits for the disk; beyond 64 MiB they are asked to wait
      - alert: MusterDiskFills
        expr: muster_disk_free_bytes < 1e9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Less than a gigabyte is left for the database
      - alert: MusterAgentsGone
        expr: >
          muster_agents{state="connected"} < 0.8 * max_over_time(muster_agents{state="connected"}[30m])
          and max_over_time(muster_agents{state="connected"}[30m]) > 20
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: A fifth of the fleet is gone within half an hour
      - alert: MusterAgentsUnhealthy
        expr: muster_agents_health{health="unhealthy"} > 0.05 * sum(muster_agents_health)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: More than a twentieth of the connected agents say that they are not healthy
      - alert: MusterConfigurationsFail
        expr: muster_agents_config{state="failed"} > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Agents could not apply the configuration that they were given; the overview in the console says why
      - alert: MusterRefusesAgents
        expr: rate(muster_opamp_refused_total{reason=~"unauthorized|busy"}[5m]) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Agents are turned away all the time; the reason is in the label
      - alert: MusterLoginsGuessed
        expr: increase(muster_logins_failed_total[10m]) > 30
        labels: { severity: warning }
        annotations:
          summary: Somebody tries passwords; the addresses are in the server's log
      - alert: MusterCertificateEnds
        expr: muster_certificate_end_seconds - time() < 7 * 86400
        labels: { severity: warning }
        annotations:
          summary: The server's certificate ends within a week
      - alert: MusterDescriptorsRunOut
        expr: process_open_fds{job="muster"} > 0.9 * process_max_fds{job="muster"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Soon no further agent can connect; raise the limit of open files
      - alert: MusterHostsOffline
        expr: muster_hosts{state="offline"} > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Hosts are away; what runs there goes on, and nobody knows whether it works. See muster hosts list
      - alert: MusterHostsWithoutEngine
        expr: muster_hosts_without_engine > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Hosts are connected and their container engine does not answer
      - alert: MusterServicesDown
        expr: sum(muster_services{state=~"failed|stranded"}) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: No replica of a service is known to work. See muster services list
      - alert: MusterServicesDegraded
        expr: muster_services{state="degraded"} > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: A service has fewer working replicas than it should
      - alert: MusterDeploymentsGoBack
        expr: increase(muster_deployments_total{outcome="rolled_back"}[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: A deployment did not work and was taken back. muster deployments list says which and why
      - alert: MusterDomainCertificateEnds
        expr: muster_domain_certificate_end_seconds - time() < 10 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: A domain's certificate expires within 10 days. muster domains list shows which, and why it was not renewed
      - alert: MusterHostsAdopt
        expr: muster_hosts_adopting > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: Hosts know more than this server and remove nothing until somebody decides, as after a restore
