# shellcheck shell=sh
# PostgreSQL. A new cluster is set up through a temporary server that has the container's options, but only a socket.

sql() { PGHOST='' PGHOSTADDR='' psql -X -w -v ON_ERROR_STOP=1 -U "$POSTGRES_USER" "$@"; }

is_up() { PGHOST='' PGHOSTADDR='' pg_isready -U "$POSTGRES_USER" -d postgres; }

# From 18 on, each major version has a directory of its own, and the image refuses to start beside another one.
refuse_other_versions() {
  [ "$PGDATA" = "/var/lib/postgresql/$PG_MAJOR/docker" ] || return 0
  old=$(ls /var/lib/postgresql/PG_VERSION /var/lib/postgresql/data/PG_VERSION /var/lib/postgresql/*/docker/PG_VERSION 2>/dev/null || true)
  if [ -n "$old" ] || grep -q ' /var/lib/postgresql/data ' /proc/self/mountinfo; then
    fail "there is data or a mount of another version: ${old:-/var/lib/postgresql/data}"
  fi
}

initialise() (
  [ -n "${POSTGRES_PASSWORD:-}" ] || [ "${POSTGRES_HOST_AUTH_METHOD:-}" = trust ] || fail 'a new database needs POSTGRES_PASSWORD'
  refuse_other_versions
  printf '%s\n' "${POSTGRES_PASSWORD:-}" | eval "initdb -U \"\$POSTGRES_USER\" --pwfile=/dev/stdin ${POSTGRES_INITDB_ARGS:-}"
  # The official images have these defaults built in. conda-forge's clients look for the socket in /tmp.
  printf "listen_addresses = '*'\nunix_socket_directories = '/var/run/postgresql,/tmp'\n" >>"$PGDATA/postgresql.conf"
  # initdb trusts the socket and loopback. Other clients need the kind of password hash that this server makes.
  method=${POSTGRES_HOST_AUTH_METHOD:-$("$@" -C password_encryption)}
  echo "host all all all $method" >>"$PGDATA/pg_hba.conf"

  export PGPASSWORD="${PGPASSWORD:-${POSTGRES_PASSWORD:-}}"
  start_temporary_server "$@" -h '' -p "${PGPORT:-5432}"
  [ "$POSTGRES_DB" = postgres ] || sql -d postgres -c "CREATE DATABASE \"$POSTGRES_DB\""
  run_init_scripts sql -d "$POSTGRES_DB"
  pg_ctl stop --mode fast
)

read_secrets POSTGRES_USER POSTGRES_PASSWORD POSTGRES_DB POSTGRES_INITDB_ARGS
export POSTGRES_USER="${POSTGRES_USER:-postgres}"
export POSTGRES_DB="${POSTGRES_DB:-$POSTGRES_USER}"
mkdir -p "$PGDATA"
chmod 700 "$PGDATA" || true
drop_root "$PGDATA /var/run/postgresql" "$@"
[ -s "$PGDATA/PG_VERSION" ] || initialise "$@"
exec "$@"
