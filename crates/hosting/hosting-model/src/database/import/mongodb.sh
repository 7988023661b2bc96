# shellcheck shell=sh disable=SC2154,SC2034
# Loads a MongoDB archive from elsewhere, without its accounts. `import.rs` sets the variables.

load_outside() {
  set -- --drop --nsExclude='admin.*' --nsExclude='config.*' --nsExclude='local.*'
  if $has_source && [ "$target" != "$source" ]; then set -- "$@" --nsFrom="$source.*" --nsTo="$target.*"; fi
  # Only the service can initiate a replica set.
  is_loading='' && await 60
  restore "$@" && check >&2
}

# MongoDB has a database only while that has a collection. Without a shell, only a dump lists them.
own_databases() {
  (javascript "for (var entry of must(db.adminCommand({listDatabases: 1})).databases) {
    if (!/^(admin|config|local)\$/.test(entry.name)) print('result:1 ' + entry.name);
  }") 2>/dev/null && return
  report=$(run mongodump --archive 2>&1 >/dev/null) || fail "$report"
  inventory | sed 's/^[0-9]* \([^.]*\).*/1 \1/' | sort -u
}
