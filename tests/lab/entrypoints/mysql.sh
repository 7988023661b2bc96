# shellcheck shell=sh
# MariaDB and MySQL. A new data directory is set up through a temporary server that listens only on its socket.

is_mariadb() { [ "$LAB_SERVER" = mariadbd ]; }

sql() { "${LAB_SERVER%d}" --protocol=socket --host=localhost --user=root "$@"; }

is_up() { sql -e 'DO 0'; }

# Prints MYSQL_$1. MariaDB prefers MARIADB_$1.
setting() {
  value=''
  if is_mariadb; then eval "value=\${MARIADB_$1:-}"; fi
  [ -n "$value" ] || eval "value=\${MYSQL_$1:-}"
  printf %s "$value"
}

literal() { printf "'%s'" "$(printf %s "$1" | sed "s/['\\\\]/&&/g")"; }

random_password() { cat /proc/sys/kernel/random/uuid; }

create_system_tables() {
  if is_mariadb; then
    shift
    mariadb-install-db --datadir="$data" --auth-root-authentication-method=normal --cross-bootstrap --rpm --skip-test-db "$@"
  else
    "$@" --initialize-insecure
  fi
}

time_zones() {
  if is_mariadb; then mariadb-tzinfo-to-sql "$LAB_ZONES"; else mysql_tzinfo_to_sql "$LAB_ZONES"; fi
}

# MariaDB removes root's other accounts, one of which is named after the host. Its health check has a password in the volume.
mariadb_accounts() {
  for host in 127.0.0.1 ::1 "$(hostname)"; do echo "DROP USER IF EXISTS root@'$host';"; done
  secret=$(random_password)
  for host in 127.0.0.1 ::1 localhost; do echo "CREATE USER healthcheck@'$host' IDENTIFIED BY '$secret';"; done
  (umask 077 && printf '[mariadb-client]\nuser=healthcheck\npassword=%s\n' "$secret" >"$data/.my-healthcheck.cnf")
}

accounts_and_database() {
  if is_mariadb; then mariadb_accounts; fi
  echo "ALTER USER root@localhost IDENTIFIED BY $(literal "$root");"
  host=$(setting ROOT_HOST) user=$(setting USER) password=$(setting PASSWORD)
  if [ "${host:=%}" != localhost ]; then
    echo "CREATE USER root@'$host' IDENTIFIED BY $(literal "$root"); GRANT ALL ON *.* TO root@'$host' WITH GRANT OPTION;"
  fi
  [ -z "$database" ] || echo "CREATE DATABASE \`$database\`;"
  if [ -n "$user" ] && [ -n "$password" ]; then
    echo "CREATE USER '$user'@'%' IDENTIFIED BY $(literal "$password");"
    # In a grant, an underscore is a wildcard.
    [ -z "$database" ] || echo "GRANT ALL ON \`$(echo "$database" | sed 's/_/\\_/g')\`.* TO '$user'@'%';"
  fi
}

initialise() (
  root=$(setting ROOT_PASSWORD) database=$(setting DATABASE)
  [ -z "$(setting RANDOM_ROOT_PASSWORD)" ] || root=$(random_password)
  [ -n "$root${MARIADB_ALLOW_EMPTY_ROOT_PASSWORD:-}${MYSQL_ALLOW_EMPTY_PASSWORD:-}" ] || fail 'a new database needs a root password'
  export MYSQL_PWD=''
  create_system_tables "$@"
  start_temporary_server "$@" --skip-networking
  [ -n "$(setting INITDB_SKIP_TZINFO)" ] || time_zones | sql mysql
  accounts_and_database | sql
  MYSQL_PWD=$root
  run_init_scripts sql ${database:+"$database"}
  stop_temporary_server
)

for suffix in ROOT_PASSWORD ROOT_HOST DATABASE USER PASSWORD; do read_secrets "MYSQL_$suffix" "MARIADB_$suffix"; done
options=$("$@" --verbose --help 2>/dev/null) || fail 'the server rejects its options'
data=$(echo "$options" | sed -n 's/^datadir  *//p')
mkdir -p "$data"
drop_root "$data /run/mysqld" "$@"
[ -d "$data/mysql" ] || initialise "$@"
if is_mariadb; then unset MARIADB_ROOT_PASSWORD MARIADB_PASSWORD MYSQL_ROOT_PASSWORD MYSQL_PASSWORD; fi
exec "$@"
