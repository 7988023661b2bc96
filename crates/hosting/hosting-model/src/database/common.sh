# shellcheck shell=sh
# What the engines' scripts share. Each of those defines `connect`, `dump`, `check` and, if it can, `load`.
# The SQL engines define `import` and `admits` for the `load` here.

fail() {
  printf '%s\n' "$*" >&2
  exit 1
}

# Prints the first of these variables that is set, directly or through NAME_FILE or FILE__NAME.
variable() {
  for name; do
    value='' file=''
    eval "value=\${$name:-} file=\${${name}_FILE:-\${FILE__$name:-}}"
    if [ -n "$value" ]; then printf %s "$value" && return; fi
    if [ -r "$file" ]; then cat "$file" && return; fi
  done
}

# Prints the first of these programs that the image has.
tool() {
  for name; do command -v "$name" && return; done
  fail "the image has no $1; set dump_command and restore_command, or mode: stop"
}

# On a new volume, the entry point runs a temporary server before it replaces itself with the real one.
initialising() {
  for process in /proc/[0-9]*/cmdline; do
    # The script that a shell runs is its first argument after the options.
    case $(tr '\000\n' '\n ' 2>/dev/null <"$process" | sed -n '1{/sh$/!q;d;}; /^-.*c$/q; /^-/d; p; q') in
      *docker-entrypoint.sh | /opt/bitnami/*/entrypoint.sh | */init-mariadb-*/run) return 0 ;;
    esac
  done
  return 1
}

# Waits up to $1 seconds for the server. `connect` leaves its error in $answer, and exits if waiting cannot help.
await() {
  deadline=$(($(date +%s) + $1)) answer=''
  while [ "$(date +%s)" -lt "$deadline" ]; do
    if ! initialising && connect </dev/null; then return; fi
    sleep 0.2 2>/dev/null || sleep 1
  done
  connect </dev/null || fail "the database does not accept connections after $1 s: $answer"
}

refused() {
  fail "the database refuses the credentials in $1: $answer"
}

# Copies its input, and fails if that begins like an SQL dump but does not end like one. The SQL clients accept a
# truncated dump. With an argument, it must be such a dump.
whole_dump() {
  edges=$(tee /dev/fd/3 | { dd bs=1 count=150 2>/dev/null; tail -c 200; } | tr -d '\000') || exit
  case $edges in
    *'dump complete'* | *'-- Dump completed'*) ;;
    *'-- PostgreSQL database'* | *'-- MariaDB dump'* | *'-- MySQL dump'*) fail 'the dump is truncated' ;;
    *) [ $# = 0 ] || fail 'the dump is truncated' ;;
  esac
} 3>&1

# Prints a comment that identifies the passwords in these variables. A container that loads a dump with another comment,
# as in staging, keeps its own passwords. Otherwise those in the dump count, which may have been changed with SQL.
credentials() {
  printf -- '-- credentials: %.6s\n' "$(variable "$@" | sha256sum 2>/dev/null)"
}

stale='-- the configured password was already refused'

# Loads a dump, reads every table, and logs in as a client would. A password that was changed with SQL cannot be tried,
# which the dump says in its third line.
load() {
  { IFS= read -r first && IFS= read -r second && IFS= read -r third; } || fail 'the dump is truncated'
  { printf '%s\n' "$first" "$second" "$third" && cat; } | import || exit
  check >&2 || exit
  [ "$third" = "$stale" ] || admits_restored ||
    fail "the restored database refuses the service's password; set its variable to the one in the backup: $answer"
}

admits_restored() { admits; }

# Sums up one row count per line.
summary() {
  tables=0 rows=0
  while read -r count; do tables=$((tables + 1)) rows=$((rows + count)); done
  echo "read $rows rows in $tables tables"
}
