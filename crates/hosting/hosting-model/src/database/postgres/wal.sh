# shellcheck shell=sh
# PostgreSQL's base backups and write-ahead log, on top of postgres.sh. Positions are log sequence numbers in decimal.
# Exit code 80 means that the log is gone, and 81 that the server runs on other data.

# Sets $system, which names the cluster and its timeline, and the other facts that the functions below need.
identify() {
  [ "${is_superuser:-}" = on ] || fail "continuous backups need a superuser, and $PGUSER is none"
  export PGAPPNAME=muster-backup PGOPTIONS="$PGOPTIONS -c log_min_messages=fatal"
  facts=$(sql -F ' ' -c "SELECT system_identifier, left(pg_walfile_name(pg_current_wal_lsn()), 8), pg_current_wal_flush_lsn() - '0/0',
    pg_size_bytes(current_setting('wal_segment_size')), current_setting('server_version_num')::int / 10000 FROM pg_control_system()") || exit
  # shellcheck disable=SC2086
  set -- $facts
  system=$1/$2 timeline=$2 flushed=$3 segment=$4 major=$5
}

now_ms='floor(extract(epoch FROM clock_timestamp()) * 1000)::bigint'
kept="(SELECT setting FROM pg_settings WHERE name = 'wal_keep_size')"
# A second setting repeats the value that Muster has set. Any other value is the user's, and stays.
is_ours="$kept = coalesce(nullif(current_setting('muster.wal_keep_size', true), ''), '0')"

# Has PostgreSQL keep $1 MiB of log, halved until that is at most a quarter of the room for it.
keep_log() {
  free=$(df -Pk "$PGDATA/pg_wal/" | { read -r _ && read -r _ _ _ free _ && echo "$free"; }) || exit
  sql <<SQL >/dev/null || exit
SELECT size, $is_ours AND $kept::int <> size AS changes FROM (SELECT coalesce(max($1 >> n), 0) AS size FROM generate_series(0, 30) n
  WHERE $1 >> n <= ($free + (SELECT sum(size) FROM pg_ls_waldir()) / 1024) / 4096) fitting \\gset
\\if :changes
SET muster.wal_keep_size = 0; ALTER SYSTEM SET muster.wal_keep_size = :size; ALTER SYSTEM SET wal_keep_size = :size; SELECT pg_reload_conf();
\\endif
SQL
}

release_log() {
  sql <<SQL >/dev/null || exit
SELECT $is_ours AND $kept <> '0' AS changes \\gset
\\if :changes
ALTER SYSTEM RESET wal_keep_size; ALTER SYSTEM RESET muster.wal_keep_size; SELECT pg_reload_conf();
\\endif
SQL
}

# Writes a tar archive that needs no further log. The last line on standard error says where its log continues.
base() {
  for name in pg_basebackup pg_receivewal; do
    command -v $name >/dev/null || fail "the image has no $name; use backup: daily"
  done
  [ "$major" -ge 13 ] || fail 'continuous backups need PostgreSQL 13 or newer; use backup: daily'
  directory=$(sql -c 'SHOW data_directory') || exit
  [ "$directory" = "${PGDATA%/}" ] || fail "continuous backups need the variable PGDATA=$directory"
  keep_log "$1"
  report=$(LC_ALL=C pg_basebackup -w -v -D - -F tar -X fetch -c fast --no-manifest -l "muster $(own_credentials)" 2>&1 >&3) ||
    fail "$report; see Continuous backups in the storage reference"
  end=$(printf '%s\n' "$report" | sed -n 's/.*write-ahead log end point: //p')
  # The archive has the whole of its last segment.
  sql -c "SELECT json_build_object('system', '$system', 'major', $major, 'at', $now_ms + 1,
    'position', ceil(('$end'::pg_lsn - '0/0') / $segment) * $segment)" >&2
} 3>&1

# Commits a restore point. Recovery can stop at a time only if a later commit follows it.
mark() {
  keep_log "$1"
  sql <<SQL
SELECT at, txid_current(), pg_create_restore_point('muster_' || at) FROM (SELECT $now_ms AS at) clock \\gset
SELECT json_build_object('system', '$system', 'major', $major, 'at', :at, 'position', pg_current_wal_flush_lsn() - '0/0');
SQL
}

segment_name() { printf '%s%08X%08X' "$timeline" $((($1 * segment) >> 32)) $(($1 % (4294967296 / segment))); }

# Writes the log of the system $1 from position $2 up to $3. One segment at a time is on the disk.
read_log() {
  [ "$system" = "$1" ] && [ "$flushed" -ge "$3" ] || exit 81
  for parent in /tmp /var/run/postgresql /dev/shm; do
    scratch=$(mktemp -d "$parent/muster-wal.XXXXXX" 2>/dev/null) && break
  done
  [ -n "$scratch" ] || fail 'the container has no writable /tmp'
  trap 'rm -rf "$scratch"' EXIT
  trap 'exit 1' HUP PIPE TERM
  from=$2
  while [ "$from" -lt "$3" ]; do
    number=$((from / segment)) name=$(segment_name $((from / segment)))
    last=$(((number + 1) * segment < $3 ? (number + 1) * segment - 1 : $3 - 1))
    # pg_receivewal starts after the last whole segment in its directory, and stops once it is past --endpos.
    resize "$scratch/$(segment_name $((number - 1)))" "$segment"
    if ! pg_receivewal -w --no-loop --no-sync -D "$scratch" --endpos "$(printf %X/%X $((last >> 32)) $((last & 4294967295)))" >&2; then
      [ "$(sql -c "SELECT count(*) FROM pg_ls_waldir() WHERE name = '$name'")" = 0 ] && exit 80
      exit 1
    fi
    [ -e "$scratch/$name" ] || mv "$scratch/$name.partial" "$scratch/$name" || exit
    resize "$scratch/$name" $((last % segment + 1))
    tail -c +$((from % segment + 1)) "$scratch/$name" && rm "$scratch"/* || exit
    from=$((last + 1))
  done
}

resize() { dd if=/dev/null of="$1" bs=1 seek="$2" 2>/dev/null || fail "cannot write $1"; }

# Checks a server that has replayed a log, and takes out the settings for that. With an argument, it is a copy, which must
# not use its original's archive or subscriptions.
finish_replay() {
  [ "$(sql -c "SELECT current_setting('muster.replay', true)")" = on ] || fail 'the database did not start on the restored files'
  # The service's command may turn hot_standby on.
  while [ "$(sql -c 'SELECT pg_is_in_recovery()')" = t ]; do
    [ "$(sql -c 'SELECT pg_is_wal_replay_paused()' 2>/dev/null)" != t ] || fail 'the replay has paused; remove hot_standby from the command'
    sleep 1
  done
  identify
  file=$PGDATA/postgresql.auto.conf
  others=$(sed '/# muster replay$/d' "$file") && printf '%s\n' "$others" >"$file" || exit
  release_log
  [ $# = 0 ] || sql -c 'ALTER SYSTEM SET archive_mode = off' -c 'ALTER SYSTEM SET max_logical_replication_workers = 0' || exit
  check >&2 || exit
  # With the same variable as in the base, a refused password was changed with SQL, and the app has that one.
  admits_restored || grep -qF -- "$(own_credentials)" "$PGDATA/backup_label.old" || set_own_password
}

set_own_password() {
  # shellcheck disable=SC2016
  printf '%s\n' '\set password `printf %s "$NEW_PASSWORD"`' "ALTER ROLE :\"user\" PASSWORD :'password';" |
    NEW_PASSWORD=${password:-} sql -v user="${user:-postgres}" || exit
  admits_restored || fail "the restored database refuses the service's password: ${answer:-}"
}
