# shellcheck shell=sh
# ClickHouse: a tar archive of the volume. FREEZE makes hard links to the parts of MergeTree tables. All other files are
# copied, and count only if none of them changed meanwhile. The server sets $mount and $subpath.

directory=/var/lib/clickhouse
instead='set x-muster.backup.mode: stop'
own="lower(database) NOT IN ('system', 'information_schema')"

sql() {
  [ -z "$password" ] || set -- --password="$password" "$@"
  for limit in ${lifted:-}; do set -- "--$limit=0" "$@"; done
  clickhouse-client --host=127.0.0.1 --port="${port:-9000}" --user="${user:-default}" --format=TabSeparatedRaw "$@"
}

query() { sql --query="$1" </dev/null; }

# Overrides the limits in the user's profile that would end a check or shorten a list of tables, unless it forbids that.
lift_limits() {
  lifted='max_execution_time max_rows_to_read max_bytes_to_read max_result_rows max_result_bytes force_primary_key force_index_by_date'
  query 'SELECT 1' >/dev/null 2>&1 || lifted=''
}

connect() {
  tool clickhouse-client >/dev/null
  port=$(clickhouse extract-from-config --config-file="${CLICKHOUSE_CONFIG:-/etc/clickhouse-server/config.xml}" --key=tcp_port 2>/dev/null)
  user=$(variable CLICKHOUSE_USER) password=$(variable CLICKHOUSE_PASSWORD)
  answer=$(query 'SELECT 1' 2>&1) && lift_limits && return
  case $answer in *'Code: 516'* | *'Code: 19'[2-5]*) refused 'CLICKHOUSE_USER and CLICKHOUSE_PASSWORD' ;; esac
  return 1
}

# Prints an expression that quotes the name in the column $1.
quoted() { printf %s "'\"', replaceAll(replaceAll($1, '\\\\', '\\\\\\\\'), '\"', '\\\\\"'), '\"'"; }

# Runs "$1 TABLE $2" for each table that matches the condition $3.
for_tables() {
  statements=$(query "SELECT concat('$1 ', $(quoted database), '.', $(quoted name), ' $2;') FROM system.tables WHERE $own AND ($3)") || return
  [ -z "$statements" ] || printf '%s\n' "$statements" | sql --multiquery
}

# Sets $paths to the expression for a table's directories, and fails if the volume alone cannot bring a table back.
require_local_tables() {
  paths=$(query "SELECT name FROM system.columns WHERE database = 'system' AND table = 'tables' AND name = 'data_paths'") || exit
  paths=${paths:-[data_path]}
  found=$(query "SELECT name FROM system.databases WHERE engine = 'Replicated' LIMIT 1
    UNION ALL SELECT name FROM system.tables WHERE match(engine, '^Replicated|^KeeperMap') LIMIT 1") || exit
  [ -z "$found" ] || fail "a snapshot cannot cover $found, which also has state in Keeper; $instead"
  found=$(query "SELECT name FROM system.tables WHERE $own AND match(engine, '(MergeTree|Log|Set|Join|RocksDB)\$') AND engine != 'FileLog'
    AND arrayExists(path -> NOT match(path, '^($directory/+)?(store|data)/'), $paths) LIMIT 1") || exit
  [ -z "$found" ] || fail "a snapshot cannot cover $found, which is on another disk than $directory; $instead"
}

# Lists everything but temporary files, the parts of MergeTree tables, and unused directories that the server has locked.
other_files() {
  tables=$(query "SELECT replaceRegexpOne(arrayJoin($paths), '^$directory/+', './') AS path FROM system.tables
    WHERE engine LIKE '%MergeTree' ORDER BY path") || return
  set -- -path ./shadow -o -path ./tmp -o -path ./status -o -path ./preprocessed_configs -o -path ./lost+found -o -type d -perm 000
  for table in $tables; do set -- "$@" -o -path "${table%/}"; done
  find . \( "$@" \) -prune -o -print || return
  for table in $tables; do
    case $table in /*) continue ;; esac
    table=${table%/}
    echo "$table"
    # FREEZE leaves out unfinished mutations, detached parts and the patches of lightweight updates.
    for file in "$table"/*.txt "$table"/detached "$table"/patch-*; do
      if [ -d "$file" ]; then find "$file" || return; elif [ -e "$file" ]; then echo "$file"; fi
    done
  done
}

# Prints the size, inode and time of each listed file.
versions() { tr '\n' '\000' | xargs -0 stat -c '%A %s %i %y %n' | sed '/^d/d' | sort; }

label="replaceAll(concat(database, '.', table), '\\n', '?')"

stored_tables() {
  query "SELECT concat('0 ', $label) FROM (SELECT database, name AS table FROM system.tables
    WHERE $own AND match(engine, 'MergeTree\$|^(Tiny|Stripe)?Log\$') AND name NOT LIKE '.tmp%')"
}

# A user who may not read system.parts gets no counts, here and in the manifest.
inventory() {
  stored_tables || return
  query "SELECT concat(toString(rows), ' ', $label) FROM system.parts WHERE active AND $own" || true
}

# Prints `PART ROWS TABLE` for the tables in which no merge, TTL, mutation or refreshed view removes rows.
lasting_parts() {
  query "SELECT concat(name, ' ', toString(rows), ' ', $label) FROM system.parts WHERE active AND $own AND (database, table) IN
      (SELECT database, name FROM system.tables WHERE engine = 'MergeTree' AND create_table_query NOT LIKE '% TTL %')
    AND (database, table) NOT IN (SELECT database, table FROM system.mutations)
    AND (database, table) NOT IN (SELECT database, table FROM system.parts WHERE name LIKE 'patch-%')
    AND (SELECT count() FROM system.tables WHERE $own AND create_table_query LIKE '% REFRESH %') = 0"
}

# $1 are the lasting parts from before FREEZE. Those that are still active are in the snapshot.
manifest() {
  { stored_tables && printf '%s\n' "$1" "$(lasting_parts)" | sort | uniq -d | cut -d ' ' -f 2-; } |
    awk 'NF { rows[substr($0, length($1) + 2)] += $1 } END { for (name in rows) printf "%.0f %s\n", rows[name], name }'
}

snapshot() {
  files=$(other_files) && before=$(printf '%s\n' "$files" | versions) || return
  free=$(df -Pk . | awk 'END { print $4 }')
  printf '%s\n' "$before" | awk -v free="$free" '{ size += $2 } END { exit (size / 1024 > free / 3) }' ||
    fail 'the files outside MergeTree tables are larger than a third of the free space'
  parts=$(lasting_parts)
  for_tables 'ALTER TABLE' "FREEZE WITH NAME ''$1''" "engine LIKE '%MergeTree'" || return
  mkdir -p "shadow/$1" || return
  # shellcheck disable=SC2016
  printf '%s\n' "$files" | tr '\n' '\000' |
    xargs -0 sh -c 'tar -c -f "$0.tar" --no-recursion "$@" && tar -x -p -f "$0.tar" -C "$0" && rm "$0.tar"' "shadow/$1" || return
  manifest "$parts" >"shadow/$1.manifest" || return
  after=$(other_files | versions) || return
  [ "$before" = "$after" ] ||
    fail "$(printf '%s\n' "$before" "$after" | sort | uniq -u | sed -n '1s/.* \.\///p') keeps changing"
}

dump() {
  tool tar >/dev/null
  cd "$directory" || exit
  require_local_tables
  [ -d shadow ] || { mkdir shadow && chown "$(stat -c %u:%g metadata)" shadow; } || exit
  trap 'rm -rf "$directory"/shadow/muster_*' EXIT
  trap 'exit 1' HUP PIPE TERM
  name=muster_$$ attempts=0
  until rm -rf shadow/muster_* && answer=$(snapshot "$name" 2>&1); do
    [ $((attempts += 1)) -lt 10 ] || fail "cannot take a snapshot: $answer; $instead"
    sleep 1
  done
  copy=shadow/${name}_volume${subpath:+/$subpath}${directory#"${mount:?}"}
  mkdir -p "${copy%/*}" && mv "shadow/$name" "$copy" || exit
  mv "shadow/$name.manifest" "shadow/${name}_volume/${subpath:-}/${manifest_file:?}" || exit
  tar -c -f - -C "shadow/${name}_volume" .
}

check() {
  for_tables 'SELECT count() FROM' 'WHERE NOT ignore(*)' "match(engine, 'MergeTree\$|^(Tiny|Stripe)?Log\$')" | summary
}

schema() {
  version=$(query 'SELECT version()') || exit
  fingerprint 'the version of its files' "$version"
  columns=$(query "SELECT concat(database, '.', table), name, type FROM system.columns WHERE $own") || exit
  # The quotes leave the string that `for_tables` builds, to put each table's name before its count.
  history=$(for_tables "SELECT unhex(''', hex(concat(database, '.', name)), '''), count() FROM" '' \
    "match(lower(name), '${migration_tables:?}') AND NOT match(lower(name), '${busy_tables:?}')") || exit
  fingerprint_tables 'its schema' "$(printf '%s\n' "$columns" "$history")"
}
