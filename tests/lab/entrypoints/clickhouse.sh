# shellcheck shell=sh
# ClickHouse. The user in the variables replaces the default one.

drop_root /var/lib/clickhouse "$@"
read_secrets CLICKHOUSE_PASSWORD
user=${CLICKHOUSE_USER:-default}
cat >/tmp/config.xml <<END
<yandex>
  <logger><console>1</console><level>warning</level></logger>
  <listen_host>0.0.0.0</listen_host><tcp_port>9000</tcp_port>
  <path>/var/lib/clickhouse/</path><mark_cache_size>5368709120</mark_cache_size>
  <profiles><default/></profiles><quotas><default/></quotas>
  <users><$user>
    <password>${CLICKHOUSE_PASSWORD:-}</password><networks><ip>::/0</ip></networks><profile>default</profile><quota>default</quota>
  </$user></users>
</yandex>
END
exec "$@" --config-file=/tmp/config.xml
