# shellcheck shell=sh
# What the engines' scripts share. Each of those defines `connect`, `dump`, `check`, `schema` and, if it can, `load`.
# The SQL engines define `import`, `admits`, `begin_load` and `end_load` for the `load` here.
#
# A manifest has a line `COUNT NAME` for each table. The count is a lower bound that holds whatever the app wrote during
# the dump, and whatever expires later. `inventory` prints such lines for a restored server.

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
      *docker-entrypoint.sh | /opt/bitnami/*/entrypoint.sh | */init-mariadb-*/run | "${other_entry_point:-none}") return 0 ;;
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

# Copies its input. BusyBox's cat would move a dump in blocks of 4 KiB.
copy() { dd bs=65536 2>/dev/null; }

# A script that copies the dump of a locked database. Writers wait for that dump, so it ends its whole process group when
# the reader is gone, or when 4 MiB take longer than $1 seconds.
# shellcheck disable=SC2016,SC2034
steady_copy='while copied=$(LC_ALL=C timeout "$1" dd bs=65536 count=64 2>&1 >&3 3>&-); do
  case $copied in "0+0 records in"*) exit 0 ;; esac
done 3>&1
trap "" PIPE
echo "the dump has stalled, and was ended so that the database accepts writes again" >&2
kill 0'
stall_seconds=${stall_seconds:-60}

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

# Counting stops at this many rows of a table, so that a manifest costs little however large the database is.
# shellcheck disable=SC2034
count_limit=10000
manifest_file=.muster-manifest

# Fails unless the server has everything in the manifest $1. $2 is the advice for that case.
compare() {
  found=$(inventory </dev/null) || exit
  missing=$(printf '%s\n' "$found" '=' "$1" | LC_ALL=C awk '
    $0 == "=" { in_manifest = 1; next }
    NF < 2 { next }
    { count = $1 + 0; name = substr($0, length($1) + 2) }
    !in_manifest { found[name] += count; next }
    !(name in found) { if (++faults <= 3) printf "%s is missing; ", name; next }
    found[name] < count { if (++faults <= 3) printf "%s has %.0f of at least %.0f entries; ", name, found[name], count }
    END { if (faults > 3) printf "and %d more; ", faults - 3 }') || exit
  [ -z "$missing" ] || fail "the data does not match the backup's manifest: $missing$2"
}

# Compares a server that has started on an unpacked snapshot. Snapshots of earlier releases have no manifest.
compare_snapshot() {
  [ -e "${mount:?}/$manifest_file" ] || return 0
  await 300
  manifest=$(cat "$mount/$manifest_file") || exit
  compare "$manifest" "${snapshot_advice:-restore another backup}"
  rm -f "$mount/$manifest_file" || true
}

# Writes out the file systems of these directories.
flush() { sync -f "$@" 2>/dev/null || sync || fail 'cannot flush the restored data to disk'; }

# Loads a dump, compares the result with its manifest, and logs in as a client would. A password that was changed with SQL
# cannot be tried, which the dump says in its third line. The volume is discarded if this fails, so nothing needs to be
# durable before `end_load`, and nothing may be written after it. `import` gets the lines that were read here in $opening.
load() {
  [ -z "${MUSTER_ADAPTS_DUMP:-}" ] || offer_pipes </dev/null
  { IFS= read -r first && IFS= read -r second && IFS= read -r third; } || fail 'the dump is truncated'
  begin_load </dev/null || exit
  # shellcheck disable=SC2034
  opening="$first
$second
$third"
  manifest=$(import) || exit
  if [ -n "$manifest" ]; then
    compare "$manifest" 'restore another backup, or load this one unchecked with --restore-command'
  else
    check >&2 || exit
  fi
  [ "$third" = "$stale" ] || admits_restored ||
    fail "the restored database refuses the service's password; set its variable to the one in the backup: $answer"
  end_load
}

admits_restored() { admits; }

# Prints the fingerprint of the text $2 under the name $1. `schema` prints one for all that a migration or an upgrade
# changes, and ordinary use does not. The names of migration tables match $migration_tables, and not $busy_tables.
fingerprint() {
  sum=$(printf %s "$2" | md5sum) || exit
  printf 'schema %.16s %s\n' "$sum" "$1"
}

# The same for lines that begin with a table and a tab. A checksum of each table follows, to say where a change is.
fingerprint_tables() {
  lines=$(printf '%s\n' "$2" | LC_ALL=C sed -E "s/${times:?}//g" | LC_ALL=C sort) || exit
  fingerprint "$1" "$lines"
  printf '%s\n' "$lines" | LC_ALL=C awk -F '\t' 'BEGIN { for (i = 1; i < 256; i++) code[sprintf("%c", i)] = i }
    NF > 1 { for (i = length($0); i > 0; i--) sums[$1] = (sums[$1] * 31 + code[substr($0, i, 1)]) % 2147483647 }
    END { for (table in sums) printf "table %d %s\n", sums[table], table }' | LC_ALL=C sort -k 3
}

# Sums up one row count per line.
summary() {
  tables=0 rows=0
  while read -r count; do tables=$((tables + 1)) rows=$((rows + count)); done
  echo "read $rows rows in $tables tables"
}
