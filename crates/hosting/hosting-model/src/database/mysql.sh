# shellcheck shell=sh
# MySQL and MariaDB: every database and account. Without root's password, the databases of the container's other user.
# System tables and accounts are left to the new server: MariaDB's health check has a password for each volume.

system="'mysql', 'sys', 'information_schema', 'performance_schema'"

# The entry point of Oracle's images. The official one has a link of this name.
# shellcheck disable=SC2034
other_entry_point=/entrypoint.sh

# The container's own variables may point to another server.
run() {
  program=$1 && shift
  "$program" --host=localhost --protocol=socket --user="$user" --max-allowed-packet=1G --default-character-set=utf8mb4 "$@"
}

# Overrides the server's defaults, which may include ignoring the client's character set.
all_rows=18446744073709551615
session="/*!50605 SET SESSION TRANSACTION READ WRITE */; SET NAMES utf8mb4, autocommit = 1, sql_select_limit = $all_rows,
  sql_big_selects = 1, sql_quote_show_create = 1, wait_timeout = 86400, net_read_timeout = 86400, net_write_timeout = 86400
  /*M!100101 , max_statement_time = 0 */ /*!50708 , max_execution_time = 0 */ /*!80017 , print_identified_with_as_hex = 1 */
  /*!80003 , information_schema_stats_expiry = 0 */"

batch() { run "$client" --batch --raw --skip-column-names "$@"; }

sql() { batch --init-command="$session, sql_mode = ''" "$@"; }

login() {
  user=$1
  export MYSQL_PWD="$2"
  answer=$(sql -e 'SELECT VERSION()' 2>&1)
}

connect() {
  client=$(tool mariadb mysql) || exit
  root=$(variable MARIADB_ROOT_USER MYSQL_ROOT_USER) is_root=true
  # Only Bitnami's images rename root. The others ignore these variables.
  if [ -n "$root" ] && login "$root" "$(variable MARIADB_ROOT_PASSWORD MYSQL_ROOT_PASSWORD)" &&
    sql -e 'SELECT 1 FROM mysql.user' >/dev/null 2>&1; then return; fi
  login root "$(variable MARIADB_ROOT_PASSWORD MYSQL_ROOT_PASSWORD)" && return
  case $answer in *'ERROR 1524'*) refused_login ;; *'Access denied'*) ;; *) return 1 ;; esac
  login root '' && return
  other=$(variable MARIADB_USER MYSQL_USER) is_root=false
  # If root's password is given but wrong, a dump of one user's databases would pass for a full one.
  if [ -n "$other" ] && [ -z "$(variable MARIADB_ROOT_PASSWORD MYSQL_ROOT_PASSWORD)" ]; then
    login "$other" "$(variable MARIADB_PASSWORD MYSQL_PASSWORD)" && return
  fi
  refused 'MYSQL_ROOT_PASSWORD or MARIADB_ROOT_PASSWORD, or else MYSQL_USER'
}

# Runs `SHOW $1` for each account that matches $2, and prints the result as statements.
accounts() {
  sql -e "SELECT CONCAT('SHOW $1 ', QUOTE(user), IF($is_role, '', CONCAT('@', QUOTE(host))), ';') FROM mysql.user WHERE $own AND $2" |
    sql | sed 's/^CREATE USER /&IF NOT EXISTS /; s/$/;/'
}

# The server hides other users' databases, but each has a directory.
require_every_database() {
  data=$(sql -e 'SELECT @@datadir') || exit
  visible=$(sql -e "SELECT COUNT(DISTINCT BINARY table_schema) FROM information_schema.tables
    WHERE table_type <> 'VIEW' AND table_schema NOT IN ($system)") || exit
  set --
  for directory in "${data%/}"/*; do
    case ${directory##*/} in mysql | sys | '#'*) continue ;; esac
    for table in "$directory"/*.ibd "$directory"/*.M[AY]D; do
      if [ -e "$table" ]; then set -- "$@" "${directory##*/}" && break; fi
    done
  done
  [ $# -le "$visible" ] ||
    fail "$user can dump only $visible of these databases: $*; put root's password in MYSQL_ROOT_PASSWORD, or set mode: stop"
}

# A dump tool that cannot lift this limit would leave out rows, and succeed.
require_all_rows() {
  limit=$(batch -e 'SELECT @@sql_select_limit LIMIT 1') || exit
  [ "$limit" = "$all_rows" ] || fail "sql_select_limit would cut each table to $limit rows; remove it, or set mode: stop"
}

own_credentials() { credentials MARIADB_PASSWORD MYSQL_PASSWORD MARIADB_ROOT_PASSWORD MYSQL_ROOT_PASSWORD; }

# A name in a manifest needs no quoting, and does not depend on lower_case_table_names.
table_label="CONVERT(CONCAT(table_schema, '.', table_name) USING utf8mb4)"
table_label="LOWER(REPLACE(REPLACE(REPLACE($table_label, '\\n', '?'), '\\\\', '?'), '''', '?'))"
own_tables="information_schema.tables WHERE table_type = 'BASE TABLE' AND table_schema NOT IN ($system)
  AND table_schema NOT LIKE '#mysql50#%' AND table_name NOT LIKE '#%'"

# Prints each table with its rows. Other engines keep their rows in memory, or in other tables.
count_rows() {
  sql -e "SELECT CONCAT('SELECT CONCAT(COUNT(*), '' ', BINARY $table_label, ''') FROM (SELECT 1 FROM \`', REPLACE(table_schema, '\`', '\`\`'),
    '\`.\`', REPLACE(table_name, '\`', '\`\`'), '\` LIMIT ${count_limit:?}) counted;') FROM $own_tables AND engine IN ('InnoDB', 'MyISAM')" | sql "$@"
}

inventory() { sql -e "SELECT CONCAT('0 ', $table_label) FROM $own_tables" && count_rows; }

# Prints `KIND VALUE NAME` for when each table was created and written, and for the counters of all that removes rows.
change_marks() {
  sql -e "SELECT CONCAT('created ', COALESCE(create_time + 0, RAND()), ' ', $table_label, '\\nwritten ',
    COALESCE(update_time + 0, IF(create_options LIKE '%partitioned%', RAND(), 0)), ' ', $table_label) FROM $own_tables" || return
  counters=$(sql -e 'SHOW GLOBAL STATUS' |
    awk '/^(Handler_delete|Com_(delete|truncate|replace|drop_db|(alter|create|drop|rename)_table))/ { printf "%s,", $2 }') || return
  echo "removals $counters server"
}

# The dump tool does not share its snapshot, so the tables are surveyed before and after it.
survey_before() {
  change_marks || return
  # The times are in whole seconds.
  sleep 1.1 2>/dev/null || sleep 2
  # A transaction from before the marks may still commit a removal.
  open=$(sql -e "SET time_zone = 'SYSTEM'; SELECT COUNT(*) FROM information_schema.innodb_trx
    WHERE trx_rows_modified > 0 AND trx_started < NOW()" 2>/dev/null)
  [ "$open" = 0 ] || echo 'removals unknown server'
  survey_rows
}

# A table that the app drops meanwhile gets no count.
survey_rows() { { count_rows --force 2>/dev/null || true; } | sed -n 's/^[0-9]/rows &/p'; }

# Turns two surveys into a manifest. A count holds if nothing wrote to its table, or nothing was removed anywhere.
merge_surveys() {
  LC_ALL=C awk '
    function is_same(kind, name) { return seen[kind, name] == 2 && !changed[kind, name] }
    { name = substr($0, length($1) + length($2) + 3); text = "=" $2 }
    seen[$1, name]++ && value[$1, name] != text { changed[$1, name] = 1 }
    { value[$1, name] = text }
    $1 == "created" { tables[name] = 1 }
    $1 == "rows" && (!(name in least) || $2 + 0 < least[name]) { least[name] = $2 + 0 }
    END {
      for (name in tables) {
        if (!is_same("created", name)) continue
        is_idle = is_same("written", name) && is_same("rows", name)
        only_grew = is_same("removals", "server") && seen["rows", name] == 2
        count = (is_idle || only_grew) ? least[name] : 0
        print count, name
      }
    }' | sort -k 2
}

# Prints the manifest as statements, whose output only `import` turns on. So no filter has to search the rows for it.
manifest() {
  { printf '%s\n' "$1" && survey_rows && change_marks; } | merge_surveys |
    LC_ALL=C sed "s/.*/SELECT _binary'&' FROM DUAL WHERE @muster_manifest;/"
}

# Prints a table that no snapshot covers, and that may be in use. Only MyISAM's files tell when they were last written.
unversioned_table() {
  sql -e "SELECT $table_label FROM $own_tables AND engine IN ('MyISAM', 'Aria', 'ARCHIVE', 'CSV')
    AND IF(engine = 'MyISAM', update_time IS NULL OR update_time > NOW() - INTERVAL 8 DAY, table_rows > 0) LIMIT 1"
}

# Runs the dump tool so that all tables are of one moment. Its locks end with its connection, however it dies.
dump_tables() {
  unversioned=$(unversioned_table) || return
  if [ -n "$unversioned" ]; then
    # Another user can lock only one database at a time.
    if $is_root; then lock=--lock-all-tables; else lock=--lock-tables; fi
    run "$dumper" "$lock" "$@" | sh -c "${steady_copy:?}" sh "${stall_seconds:?}"
    return
  fi
  run "$dumper" --single-transaction "$@" && unversioned=$(unversioned_table) || return
  [ -z "$unversioned" ] || fail "$unversioned has no transactions, and was written during the dump; the next dump locks it"
}

dump() {
  $is_root || require_every_database
  dumper=$(tool mariadb-dump mysqldump) || exit
  own="user NOT IN ('root', 'healthcheck', 'mysql', 'mariadb.sys', 'PUBLIC') AND user NOT LIKE 'mysql.%'"
  set -- --routines --events --no-tablespaces --add-drop-database --comments
  # This doubles the size of a BLOB, and only root can raise max_allowed_packet to load that.
  if $is_root; then set -- "$@" --hex-blob; fi
  # Only root can keep events from deleting restored rows before those are counted.
  $is_root || [ -z "$(sql -e 'SELECT 1 FROM information_schema.events' 2>/dev/null)" ] || count_limit=0
  survey=$(survey_before) || exit
  case $answer in
    # The column has the collation with which its view was created, which need not be the connection's.
    *MariaDB*) is_role="BINARY is_role = 'Y'" is_first=FALSE ;;
    *) is_role=FALSE is_first="account_locked = 'Y'" && set -- "$@" --set-gtid-purged=OFF ;;
  esac
  case $("$dumper" --help 2>&1) in
    *--init-command=*) set -- "$@" --init-command="SET sql_select_limit = $all_rows, sql_big_selects = 1 /*!50708 , max_execution_time = 0 */" ;;
    *) require_all_rows ;;
  esac
  databases=$(sql -e "SELECT schema_name FROM information_schema.schemata
    WHERE schema_name NOT IN ($system) AND schema_name NOT LIKE '#mysql50#%'") || exit
  echo '-- MySQL dump with accounts'
  own_credentials
  admits || echo "${stale:?}"
  if $is_root; then
    # Roles come first, because accounts name them. In MySQL, a role is a locked account.
    sql -e "SELECT CONCAT('CREATE ROLE IF NOT EXISTS ', QUOTE(user), ';') FROM mysql.user WHERE $own AND $is_role" || exit
    accounts 'CREATE USER' "$is_first" && accounts 'CREATE USER' "NOT ($is_first OR $is_role)" || exit
  fi
  if [ -n "$databases" ]; then
    set -- "$@" --databases --
    while IFS= read -r database; do set -- "$@" "$database"; done <<NAMES
$databases
NAMES
    dump_tables "$@" | whole_dump strictly | copy || exit
  fi
  if $is_root; then accounts 'GRANTS FOR' TRUE || exit; fi
  manifest "$survey" || exit
  echo '-- Dump completed'
}

# Copies a dump without the accounts that this server has. MySQL 8.4 lacks the default plugin of 5.7, and refuses its name
# even in a statement that would change nothing.
skip_existing_accounts() {
  existing=$(sql -e "SELECT CONCAT(user, '@', host) FROM mysql.user" </dev/null 2>/dev/null)
  while IFS= read -r line; do
    case $line in
      'CREATE USER IF NOT EXISTS '*)
        account=$(printf %s "${line#* EXISTS }" | LC_ALL=C sed "s/ IDENTIFIED .*//; s/['\`]//g")
        printf '%s\n' "$existing" | grep -xF -e "$account" >/dev/null || printf '%s\n' "$line"
        ;;
      '-- MySQL dump with accounts' | '-- credentials: '* | "$stale" | 'CREATE ROLE '*) printf '%s\n' "$line" ;;
      *) printf '%s\n' "$line" && break ;;
    esac
  done
  copy
}

# Copies a dump, with the changes that this server needs.
adapt() {
  IFS= read -r title && IFS= read -r comment || return
  printf '%s\n' "$title" "$comment"
  edits=''
  # MariaDB's grants also set the password.
  case $comment in
    "$(own_credentials)") ;;
    '-- credentials: '*) edits="/^GRANT /s/ IDENTIFIED BY PASSWORD '[^']*'//;" ;;
  esac
  # Only root can create a view, trigger, event or routine in the name of another account.
  # shellcheck disable=SC2016
  $is_root || edits=$edits'/^(\/\*!5|CREATE DEFINER)/s/DEFINER=`[^`]*`(@`[^`]*`)?/DEFINER=CURRENT_USER/'
  if [ -n "$edits" ]; then LC_ALL=C sed -E "$edits"; else copy; fi
}

# Fails if the service's account is refused over the network.
admits() {
  account=$(variable MARIADB_USER MYSQL_USER) secret=$(variable MARIADB_PASSWORD MYSQL_PASSWORD)
  [ -n "$account" ] && [ -n "$secret" ] || account=$user secret=$MYSQL_PWD
  answer=$(MYSQL_PWD=$secret "$client" --protocol=tcp --host=127.0.0.1 --port="$(sql -e 'SELECT @@port')" \
    --user="$account" -e 'SELECT 1' 2>&1) && return
  case $answer in *'Access denied'* | *'ERROR 1524'*) return 1 ;; esac
}

# The server keeps only the beginning of a long line, so the remedy replaces the error.
refused_login() {
  case $answer in *'ERROR 1524'*native*) fail 'mysql_native_password is off; on MySQL 8.4, add --mysql-native-password=ON to the command' ;; esac
  fail "the database refuses the service's login: $answer"
}

try_login() { admits || refused_login; }

# Sets a global variable until `end_load`, if the server and the account allow that. No file records it.
override() {
  previous=$(sql -e "SELECT @@global.$1; SET GLOBAL $1 = $2" 2>/dev/null) || return 0
  overridden="$overridden SET GLOBAL $1 = $previous;"
}

begin_load() {
  overridden=''
  $is_root || return 0
  # A BLOB doubles its size in a dump.
  override max_allowed_packet 1073741824
  # Events would change the tables while those are loaded and counted.
  override event_scheduler OFF
  # The original server has accepted these functions.
  override log_bin_trust_function_creators 1
  command -v sync >/dev/null || return 0
  override innodb_flush_log_at_trx_commit 0
  override sync_binlog 0
  # From MySQL 8.0.21 on, each page is then written once instead of three times. Such a server does not survive a crash.
  if sql -e 'ALTER INSTANCE DISABLE INNODB REDO_LOG' 2>/dev/null; then
    overridden="ALTER INSTANCE ENABLE INNODB REDO_LOG;$overridden"
  fi
}

end_load() {
  [ -n "$overridden" ] || return 0
  directory=$(sql -e "$overridden FLUSH LOCAL ENGINE LOGS; SELECT @@datadir") || return
  if command -v sync >/dev/null; then flush "$directory"; fi
}

# Prints the dump's manifest. It keeps the server's sql_mode, by which the grants in older dumps are quoted.
import() {
  # The client prints a failed statement, which has rows in it, before its error.
  {
    { printf '%s\n' "${opening:?}" && copy; } | whole_dump strictly | skip_existing_accounts | adapt |
      batch --init-command="$session, @muster_manifest = 1" --binary-mode >&4
  } 2>&1 | sed -n '/^ERROR 1524.*native/s/$/; on MySQL 8.4, add --mysql-native-password=ON to the command/
    /^ERROR/p; /^the dump is truncated$/p' >&2
} 4>&1

check() {
  # shellcheck disable=SC2016
  sql -e 'SELECT CONCAT("SELECT COUNT(*) FROM `", REPLACE(table_schema, "`", "``"), "`.`", REPLACE(table_name, "`", "``"), "`;")
    FROM information_schema.tables WHERE table_type = "BASE TABLE" AND table_schema NOT IN ('"$system)" |
    sql | summary
}

# A server converts its files for each new version, and an older one may not start on them.
schema() {
  version=$(sql -e 'SELECT VERSION()') || exit
  fingerprint 'the version of its files' "${version%%-*}"
  databases=$(sql -e "SELECT HEX(schema_name), schema_name FROM information_schema.schemata WHERE schema_name NOT IN ($system)") || exit
  printf '%s\n' "$databases" | while read -r hex name; do
    [ -n "$hex" ] || continue
    columns=$(sql -e "SELECT table_name, column_name, column_type, is_nullable FROM information_schema.columns
      WHERE HEX(table_schema) = '$hex' ORDER BY 1, 2; SELECT table_name, constraint_name, constraint_type
      FROM information_schema.table_constraints WHERE HEX(table_schema) = '$hex' ORDER BY 1, 2" </dev/null) || exit
    # One statement for each column. Of one that changes by itself, only the number of rows counts.
    history=$(sql -e "SELECT CONCAT('SET lock_wait_timeout = 5; SELECT ', QUOTE(table_name), ', ',
      IF(LOWER(data_type) REGEXP 'date|time' OR LOWER(column_name) REGEXP '${busy_columns:?}', 'COUNT(*)',
        CONCAT('REPLACE(CAST(\`', REPLACE(column_name, '\`', '\`\`'), '\` AS BINARY), CHAR(10), CHAR(32))')),
      ' FROM \`', REPLACE(table_schema, '\`', '\`\`'), '\`.\`', REPLACE(table_name, '\`', '\`\`'), '\`;')
      FROM information_schema.columns WHERE HEX(table_schema) = '$hex'
      AND LOWER(table_name) REGEXP '${migration_tables:?}' AND LOWER(table_name) NOT REGEXP '${busy_tables:?}'
      AND HEX(table_name) IN (SELECT HEX(table_name) FROM $own_tables AND HEX(table_schema) = '$hex')" </dev/null |
      sql | tr -d '\000') || exit
    fingerprint_tables "the schema of $name" "$(printf '%s\n' "$columns" "$history")"
  done
}
