#!/bin/sh
# A web app whose behaviour is set by the variables of its image; `Release` in stand_ins.py describes them.
# It is also its own CGI program, and with an argument it runs one of its functions, such as `migrate`.
set -eu

sql() {
  case $DATABASE in
    postgres) psql -v ON_ERROR_STOP=1 -qAtc "$1" ;;
    mysql) mariadb -h db -u shop shop -Ne "SET sql_mode = ANSI_QUOTES; $1" ;;
    sqlite) sqlite3 -cmd '.timeout 20000' "/data/$SQLITE_FILE" "$1" ;;
  esac
}

respond() { printf 'HTTP/1.0 %s Status\r\ncontent-type: text/plain\r\n\r\n%s\n' "$1" "$2"; }

# An odd page and an even page are the app's real pages. Each writes a row.
page() {
  case $FAILING_PAGES:$((QUERY_STRING % 2)) in all:* | half:1) respond 500 broken && return ;; esac
  if sql "INSERT INTO visits VALUES ($QUERY_STRING)"; then respond 200 "v$VERSION"; else respond 500 'no database'; fi
}

request() {
  if [ ! -e /tmp/started ]; then
    respond "$WHILE_STARTING" starting
  elif [ -e /tmp/cold ]; then
    while [ -e /tmp/cold ]; do sleep 0.2; done
    # Probes ask for `/`. A visitor who had to wait counts as failed.
    if [ -n "${QUERY_STRING:-}" ]; then respond 500 'too early'; else request; fi
  elif [ -n "$EVERY_STATUS" ]; then
    respond "$EVERY_STATUS" refused
  elif [ -n "${QUERY_STRING:-}" ]; then
    page
  else
    respond "$ROOT_STATUS" "v$VERSION"
  fi
}

health() { [ -e /tmp/started ] && sql 'SELECT 1'; }

await_database() {
  [ "$DATABASE" != sqlite ] || mkdir -p "$(dirname "/data/$SQLITE_FILE")"
  until sql 'SELECT 1' >/dev/null; do sleep 1; done
}

schema() { sql "SELECT coalesce(max(version), 0) FROM \"$MIGRATION_TABLE\""; }

migrate() {
  await_database
  sql "CREATE TABLE IF NOT EXISTS \"$MIGRATION_TABLE\" (version int); CREATE TABLE IF NOT EXISTS visits (n int);
    CREATE TABLE IF NOT EXISTS starts (version int, found int)"
  found=$(schema)
  [ "${found:-$SCHEMA}" -lt "$SCHEMA" ] || return 0
  [ -z "$CHANGES_TABLES" ] || sql "CREATE TABLE added_in_$SCHEMA (n int)"
  sql "INSERT INTO \"$MIGRATION_TABLE\" VALUES ($SCHEMA)"
  [ -z "$UPGRADES_VOLUME" ] || echo "$SCHEMA" >/data/version.txt
  [ "$found" = 0 ] || sleep "$MIGRATION_SECONDS"
}

start() {
  trap 'exit 0' TERM
  [ "$WHILE_STARTING" = closed ] || httpd -p "$PORT" -h /www
  rm -f /tmp/started
  if [ -n "$MIGRATES_AT_START" ]; then migrate; else await_database; fi
  found=$(schema)
  sql "INSERT INTO starts VALUES ($VERSION, ${found:-0})"
  if [ -n "$REFUSES_NEWER_DATA" ] && [ "$found" -gt "$SCHEMA" ]; then
    echo "the data has version $found, and downgrading is not supported" >&2
    exit 1
  fi
  sleep "$START_SECONDS" &
  wait $!
  [ -z "$CRASHES" ] || { echo 'cannot load a module' >&2 && exit 3; }
  if [ "${WARM_UP_SECONDS:-0}" != 0 ]; then
    touch /tmp/cold
    { sleep "$WARM_UP_SECONDS" && rm /tmp/cold; } &
  fi
  touch /tmp/started
  [ "$WHILE_STARTING" != closed ] || httpd -p "$PORT" -h /www
  sleep 86400 &
  wait $!
}

if [ -n "${REQUEST_METHOD:-}" ]; then request; else "$@"; fi
