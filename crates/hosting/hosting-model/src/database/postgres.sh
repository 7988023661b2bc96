# shellcheck shell=sh
# PostgreSQL: every database and role, and the settings of ALTER SYSTEM. A user who is no superuser, as in Bitnami's
# image, can dump only its own database.

# These override the settings of the server, the database and the role. A restore has no standby to wait for.
session='-c statement_timeout=0 -c lock_timeout=0 -c default_transaction_read_only=off -c synchronous_commit=local'
session="$session -c standard_conforming_strings=on -c client_min_messages=warning"

sql() { psql -X -w -qAt -v ON_ERROR_STOP=1 "$@"; }

login() {
  export PGUSER="$1" PGPASSWORD="$2" PGOPTIONS="$session"
  answer=$(sql -c 'SHOW is_superuser' 2>&1) || return
  is_superuser=${answer##*[!a-z]}
  # A server refuses a connection with a parameter that its version lacks, or that the user may not set.
  limits=$(sql -c "SELECT string_agg(format(' -c %s=%s', name, boot_val), '') FROM pg_settings
    WHERE name IN ('idle_in_transaction_session_timeout', 'idle_session_timeout', 'transaction_timeout', 'temp_file_limit')
    AND (context = 'user' OR current_setting('is_superuser')::bool)") || return
  PGOPTIONS=$session$limits
}

login_user() { login "${user:-postgres}" "$password"; }
login_admin() { login postgres "${admin:-$password}"; }

connect() {
  tool psql >/dev/null
  # The container's own variables may point to another server.
  unset PGHOSTADDR PGSERVICE PGSSLMODE PGCLIENTENCODING PGTARGETSESSIONATTRS PGCHANNELBINDING PGREQUIREAUTH
  export PGHOST=127.0.0.1 PGDATABASE=postgres PGCONNECT_TIMEOUT=10
  for socket in /tmp/.s.PGSQL.* /var/run/postgresql/.s.PGSQL.*; do
    if [ -S "$socket" ]; then export PGHOST="${socket%/*}" PGPORT="${socket##*.}"; fi
  done
  user=$(variable POSTGRES_USER POSTGRESQL_USERNAME POSTGRESQL_USER POSTGRES_USERNAME)
  password=$(variable POSTGRES_PASSWORD POSTGRESQL_PASSWORD)
  admin=$(variable POSTGRESQL_POSTGRES_PASSWORD POSTGRES_POSTGRES_PASSWORD POSTGRESQL_ADMIN_PASSWORD)
  if login_user && [ "$is_superuser" = on ]; then return; fi
  if login_admin || login_user; then
    [ "$is_superuser" != on ] || return 0
    # The server may have started only after the first attempt.
    if login_user && [ "$is_superuser" = on ]; then return; fi
    login_admin || login_user || return
    PGDATABASE=$(variable POSTGRES_DB POSTGRESQL_DATABASE POSTGRES_DATABASE)
    return 0
  fi
  case $answer in
    *'authentication failed'* | *'does not exist'* | *'no password'*) refused 'POSTGRES_USER and POSTGRES_PASSWORD' ;;
  esac
  return 1
}

own_credentials() { credentials POSTGRES_PASSWORD POSTGRESQL_PASSWORD; }

# Prints the settings of ALTER SYSTEM as comments. It omits those that need other files or servers, which a copy must not
# share with its original.
settings() {
  sql -c "SELECT format('-- setting: %L, %L', name, setting) FROM pg_file_settings
    WHERE sourcefile LIKE '%/postgresql.auto.conf' AND strpos(setting, chr(10)) = 0
    AND name !~ '^(archive_|primary_|recovery_|restore_|ssl|synchron.*_standby_)|_(file|directory|directories)\$' ORDER BY seqno"
}

# Copies a dump up to its first database, and leaves the rest unread.
globals() {
  while IFS= read -r line; do
    printf '%s\n' "$line"
    case $line in '\connect '* | '-- PostgreSQL database dump') return ;; esac
  done
}

# A new server already has some of the roles, and cannot drop the one that loads the dump.
keep_roles() {
  # shellcheck disable=SC2016
  LC_ALL=C sed '/^DROP ROLE /d
    s/^CREATE ROLE .*;$/DO $role$BEGIN & EXCEPTION WHEN duplicate_object THEN NULL; END$role$;/'
}

# Prints the databases that can be dumped and meet the condition $1.
list_databases() {
  sql -c "SELECT datname FROM pg_database WHERE datallowconn AND datconnlimit <> -2 AND datname <> 'template0'
    AND $1 AND ('$is_superuser' OR datname = current_database())"
}

# Prints the databases and tables. With $1, a transaction ID, it leaves out all that was written by that transaction or a
# later one. The rest has been there ever since, so every snapshot in between has it.
inventory() {
  is_old=true lock_ms=0
  [ $# = 0 ] || is_old="age(xmin) > age('$1'::xid)" lock_ms=1000
  databases=$(list_databases "$is_old") || return
  printf '%s\n' "$databases" | while IFS= read -r PGDATABASE; do
    [ -n "$PGDATABASE" ] || continue
    # What the app drops or locks meanwhile is left out. An extension fills its own tables, and a restore can put a row
    # into another hash partition. The dump of a single database can be loaded under another name.
    sql -v ON_ERROR_STOP=0 -v is_old="$is_old" -v is_cluster="$is_superuser" -v limit="${count_limit:?}" -v lock_ms="$lock_ms" <<'SQL' || true
SET lock_timeout = :lock_ms; SET search_path = pg_catalog;
SELECT '0 ' || current_database() WHERE :'is_cluster';
SELECT format('SELECT count(*) || %L FROM (SELECT xmin FROM ONLY %s LIMIT %s) sample WHERE %s HAVING %2$L::regclass::oid = %5$L',
  ' ' || translate(concat_ws('.', CASE WHEN :'is_cluster' THEN current_database() END, nspname, relname), E'\n\r', '??'),
  format('%I.%I', nspname, relname), :limit, :'is_old', c.oid)
FROM (SELECT oid, relname, relnamespace FROM pg_class WHERE relkind = 'r' AND :is_old AND pg_class::text !~ ':strategy h') c
JOIN (SELECT oid, nspname FROM pg_namespace WHERE nspname !~ '^(pg_|information_schema$)' AND :is_old) n ON n.oid = relnamespace
WHERE c.oid NOT IN (SELECT objid FROM pg_depend WHERE deptype = 'e') AND n.oid NOT IN (SELECT objid FROM pg_depend WHERE deptype = 'e') \gexec
SQL
  done
}

# The jobs of pg_cron also run in a restored server, where they may delete rows before those are counted.
has_jobs() {
  jobs_database=$(sql -c "SELECT setting FROM pg_settings WHERE name = 'cron.database_name'")
  [ -n "$jobs_database" ] && [ -n "$(PGDATABASE=$jobs_database sql -c 'SELECT 1 FROM cron.job WHERE active LIMIT 1' 2>/dev/null)" ]
}

dump() {
  oldest_running=$(sql -c 'SELECT txid_snapshot_xmin(txid_current_snapshot()) % 4294967296') || exit
  dump_data || exit
  if has_jobs; then count_limit=0; fi
  echo
  inventory "$oldest_running" | LC_ALL=C sed 's/^/-- muster manifest: /' || exit
  echo '-- muster manifest ends; dump complete'
}

# Before version 15, every role may create tables in the public schema. The dump tool omits that default, and a later
# server lacks it. psql would take a name with `=` or `://` for a connection string.
public_grants() {
  databases=$(list_databases "current_setting('server_version_num')::int < 150000
    AND age(xmin) > age('$oldest_running'::xid) AND datname !~ '=|://'") || return
  [ -n "$databases" ] || return 0
  printf '%s\n' "$databases" | while IFS= read -r PGDATABASE; do
    # The app may have dropped it meanwhile.
    sql -c "SELECT chr(92) || format('connect %I%sGRANT CREATE ON SCHEMA public TO PUBLIC;', current_database(), chr(10))
      FROM pg_namespace WHERE nspname = 'public' AND has_schema_privilege('public', oid, 'CREATE')" || true
  done
  echo '-- PostgreSQL database cluster dump complete'
}

dump_data() {
  if [ "$is_superuser" = on ]; then
    tool pg_dumpall >/dev/null
    echo '-- PostgreSQL database cluster dump with settings'
    own_credentials
    admits "$(uname -n)" || echo "${stale:?}"
    settings || exit
    pg_dumpall -w --clean --if-exists ${omits_credentials:+--no-role-passwords --no-subscriptions} | { globals | keep_roles && copy; } && public_grants
  else
    others=$(sql -c "SELECT string_agg(datname, ', ') FROM pg_database
      WHERE NOT datistemplate AND datname NOT IN ('postgres', current_database())") || exit
    [ -z "$others" ] || fail "$PGUSER is no superuser and cannot dump $others; set POSTGRESQL_POSTGRES_PASSWORD"
    pg_dump -w --clean --if-exists
  fi
}

force_option() { sql -c "SELECT ' WITH (FORCE)' WHERE current_setting('server_version_num')::int >= 130000" </dev/null; }

# An image such as PostGIS creates a template, which cannot be dropped. The dump marks it again.
unmark_template() {
  set -- "${1% :force;}"
  # shellcheck disable=SC2016
  printf 'DO $drop$BEGIN ALTER DATABASE %s IS_TEMPLATE false; EXCEPTION WHEN invalid_catalog_name THEN NULL; END$drop$;\n' "${1%;}"
}

# Copies a dump up to its first database, and adds the statements for passwords and settings.
adapt_globals() {
  [ "$is_superuser" = on ] || return 0
  echo 'CREATE TEMP TABLE own_passwords (name text, hash text); CREATE TEMP TABLE settings (name text, value text);'
  own=$(own_credentials)
  while IFS= read -r line; do
    case $line in
      '\connect '* | '-- PostgreSQL database dump') apply_globals && break ;;
      "$own") ;;
      '-- credentials: '*) echo 'INSERT INTO own_passwords SELECT rolname, rolpassword FROM pg_authid WHERE rolpassword IS NOT NULL;' ;;
      'DROP DATABASE IF EXISTS '*) unmark_template "${line#* EXISTS }" && printf '%s\n' "$line" ;;
      '-- setting: '*) printf 'INSERT INTO settings VALUES (%s);\n' "${line#*: }" ;;
      *) printf '%s\n' "$line" ;;
    esac
  done
  printf '%s\n' "$line"
}

# Settings take effect at the next start. Those that this version rejects, and libraries that it lacks, are left out.
apply_globals() {
  printf '%s\n' "SELECT format('ALTER ROLE %I PASSWORD %L', name, hash) FROM own_passwords \\gexec
    \\set ON_ERROR_STOP off
    SELECT set_config(name, value, false) FROM settings WHERE name LIKE '%.%' AND current_setting(name, true) IS NULL;
    SELECT format('ALTER SYSTEM SET %I = %s', name, string_agg(quote_literal(item), ', ' ORDER BY place))
    FROM settings, unnest(CASE WHEN name ~ '_preload_libraries\$|^search_path\$|^temp_tablespaces\$'
      THEN regexp_split_to_array(replace(value, '\"', ''), ' *, *') ELSE ARRAY[value] END) WITH ORDINALITY AS list (item, place)
    WHERE name !~ '_preload_libraries\$' OR regexp_replace(item, '^.*/|[.]so\$', '', 'g') || '.so' IN
      (SELECT pg_ls_dir(setting) FROM pg_config WHERE pg_config.name = 'PKGLIBDIR')
    GROUP BY name \\gexec
    \\set ON_ERROR_STOP on
    DROP TABLE own_passwords, settings;"
}

# Up to version 13, passwords are MD5 hashes, which the default rule of a later official image refuses. The method md5
# uses SCRAM once the role has a new password.
admit_md5_roles() {
  [ "$is_superuser" = on ] && [ -z "${POSTGRES_HOST_AUTH_METHOD:-}" ] || return 0
  default='host all all all scram-sha-256' file=${PGDATA:-}/pg_hba.conf
  [ -w "$file" ] && [ "$(tail -n 1 "$file")" = "$default" ] || return 0
  rules=$(sql -c "SELECT format('host all \"%s\" all md5', rolname) FROM pg_authid
    WHERE rolcanlogin AND rolpassword LIKE 'md5%' AND rolname !~ '^/|[\"[:cntrl:]]'") || exit
  [ -n "$rules" ] || return 0
  others=$(sed '$d' "$file") && printf '%s\n' "$others" "$rules" "$default" >"$file"
}

# Fails if the service's password is refused at the address $1.
admits() {
  [ -n "$password" ] || return 0
  answer=$(PGOPTIONS=$session PGHOST=$1 PGUSER=${user:-postgres} PGPASSWORD=$password psql -X -w -c 'SELECT 1' 2>&1) && return
  case $answer in *'authentication failed'* | *'not permitted to log in'*) return 1 ;; esac
}

# The container has only its loopback address, which the official image trusts. That rule is left out for the attempt.
admits_restored() {
  file=${PGDATA:-}/pg_hba.conf
  if [ "$is_superuser" != on ] || [ ! -w "$file" ]; then
    admits 127.0.0.1
    return
  fi
  rules=$(cat "$file") || exit
  printf '%s\n' "$rules" | sed '/^host.*127\.0\.0\.1.*trust *$/d' >"$file"
  sql -c 'SELECT pg_reload_conf(), pg_sleep(0.1)' >/dev/null && admits 127.0.0.1
  admitted=$?
  printf '%s\n' "$rules" >"$file" || exit
  return "$admitted"
}

# Prints the start of the dump that is being loaded, at least up to its first database.
preamble() {
  printf '%s\n' "${opening:?}"
  case $opening in *'-- PostgreSQL database dump'*) ;; *) globals ;; esac
}

# Prints a directory in which the agent can make pipes for the server, or an empty line.
offer_pipes() {
  pipes=''
  if [ "$is_superuser" = on ] && pipes=$(mktemp -d /dev/shm/muster-XXXXXX 2>/dev/null); then
    { chmod 755 "$pipes" && sql -c "SELECT pg_stat_file('$pipes/.')"; } >/dev/null 2>&1 || pipes=''
  fi
  echo "$pipes"
}

# Prints the dump's manifest. Without the terse options, an error would quote a row.
import() {
  force=$(force_option) || exit
  { preamble | { adapt_globals && cat; } && copy; } | sql -v VERBOSITY=terse -v SHOW_CONTEXT=never -v force="$force" -o /dev/null || exit
  [ -z "$pipes" ] || rmdir "$pipes" 2>/dev/null
  renew_graphql >/dev/null || exit
  admit_md5_roles
}

# In Supabase, an event trigger adds the entry point of pg_graphql to that extension. No dump has the function or the
# grants on its schema, and the triggers are loaded last. The extension keeps no data.
renew_graphql() {
  [ -n "$(sql -c "SELECT 1 FROM pg_available_extensions WHERE name = 'pg_graphql'")" ] || return 0
  list_databases true | while IFS= read -r PGDATABASE; do
    sql -v ON_ERROR_STOP=0 <<'SQL'
SELECT format('DROP EXTENSION pg_graphql; CREATE EXTENSION pg_graphql SCHEMA %s', extnamespace::regnamespace) FROM pg_extension
WHERE extname = 'pg_graphql' AND to_regnamespace('graphql_public') IS NOT NULL
AND NOT EXISTS (SELECT FROM pg_proc WHERE proname = 'graphql' AND pronamespace = to_regnamespace('graphql_public')) \gexec
SELECT DISTINCT format('GRANT USAGE ON SCHEMA graphql_public TO %s', grantee::regrole) FROM pg_proc, aclexplode(proacl)
WHERE proname = 'graphql' AND pronamespace = to_regnamespace('graphql_public') AND grantee <> 0 \gexec
SQL
  done
}

# Prints the KiB for building an index: an eighth of the memory that the container can get, and at most 1 GiB.
index_memory() {
  cat /proc/meminfo /sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes 2>/dev/null | awk '
    BEGIN { least = 8 * 1024 * 1024 }
    /^MemAvailable:/ && $2 < least { least = $2 }
    /^[0-9]+$/ && $1 / 1024 < least { least = $1 / 1024 }
    END { printf "%d", least / 8 }'
}

# Has the server read its files, and waits until muster.loading is $1.
reload() {
  sql -c 'SELECT pg_reload_conf()' >/dev/null || return
  deadline=$(($(date +%s) + 60))
  until [ "$(sql -c "SELECT current_setting('muster.loading', true) FROM pg_sleep(0.05)")" = "$1" ]; do
    [ "$(date +%s)" -lt "$deadline" ] || fail 'the database does not reload its configuration; see its log'
  done
}

# Turns durability off. The file is put back at once, so the settings are only in this server's memory.
begin_load() {
  # A parallel build of a vector index takes all of this memory from /dev/shm, which has 64 MB by default.
  memory=$(sql -c "SELECT greatest(setting::int, $(index_memory)) FROM pg_settings WHERE name = 'maintenance_work_mem'
    AND NOT EXISTS (SELECT FROM pg_available_extensions WHERE name ~ 'vector')") || return
  workers=$(sql -c "SELECT greatest(setting::int, $(nproc 2>/dev/null || echo 1) - 1) FROM pg_settings
    WHERE name = 'max_parallel_maintenance_workers' AND setting <> '0'") || return
  PGOPTIONS=$PGOPTIONS${memory:+ -c maintenance_work_mem=$memory}${workers:+ -c max_parallel_maintenance_workers=$workers} unflushed=''
  [ "$is_superuser" = on ] && command -v sync >/dev/null || return 0
  directory=$(sql -c 'SHOW data_directory') || return
  file=$directory/postgresql.auto.conf
  [ -w "$file" ] || return 0
  original=$(cat "$file") && unflushed=$directory || return
  # A server ignores a file with a parameter that its version lacks.
  # A short log is written over and over in the page cache, and needs no second gigabyte of disk.
  sql -c "SELECT '' UNION ALL SELECT name || ' = ' || value FROM pg_settings JOIN (VALUES ('fsync', 'off'), ('full_page_writes', 'off'),
    ('autovacuum', 'off'), ('wal_init_zero', 'off'), ('max_wal_size', '128MB'), ('checkpoint_completion_target', '0'),
    ('checkpoint_warning', '0')) wanted (name, value) USING (name) UNION ALL SELECT 'muster.loading = on'" >>"$file" || return
  reload on && printf '%s\n' "$original" >"$file"
}

# A checkpoint does not flush what was written while fsync was off.
end_load() {
  [ -n "$unflushed" ] || return 0
  reload '' && sql -c CHECKPOINT && flush "$unflushed" "$unflushed/pg_wal/"
}

check() {
  databases=$(sql -c "SELECT datname FROM pg_database WHERE datallowconn AND has_database_privilege(oid, 'CONNECT')") || exit
  printf '%s\n' "$databases" | while IFS= read -r PGDATABASE; do
    sql <<'SQL' || exit
SELECT format('SELECT count(*) FROM ONLY %I.%I', nspname, relname) FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
WHERE relkind = 'r' AND nspname !~ '^(pg_|information_schema$)' AND has_table_privilege(c.oid, 'SELECT') \gexec
SQL
  done | summary
}

# Rebuilds the text indexes that were built with another version of the C library or of ICU, which may sort differently.
# The version is recorded last, so the next run repeats an interrupted one. Before 15, only named collations have one.
reindex() {
  databases=$(list_databases "current_setting('server_version_num')::int >= 130000 AND NOT pg_is_in_recovery()") || exit
  printf '%s\n' "$databases" | {
    status=0
    while IFS= read -r PGDATABASE; do
      [ -n "$PGDATABASE" ] || continue
      # psql exits with 3 for a failed statement, and with 2 if the database is gone.
      reindex_database || case $? in
        3) status=3 && drop_unfinished_indexes ;;
        *) [ "$status" = 3 ] || status=2 ;;
      esac
    done
    return "$status"
  }
}

# An index whose rebuild has failed leaves a copy, which every write would go on updating.
drop_unfinished_indexes() {
  sql <<'SQL'
SET search_path = pg_catalog;
SELECT format('DROP INDEX CONCURRENTLY %s', c.oid::regclass) FROM pg_index JOIN pg_class c ON c.oid = indexrelid
WHERE NOT indisvalid AND relname ~ '_cc(new|old)[0-9]*$' AND NOT EXISTS (SELECT FROM pg_stat_progress_create_index) \gexec
SQL
}

# Without the terse options, the error for a duplicate would quote it.
reindex_database() {
  sql -v VERBOSITY=terse -v SHOW_CONTEXT=never -v is_superuser="$is_superuser" <<'SQL'
SET search_path = pg_catalog; SET client_min_messages = error;
SELECT current_setting('server_version_num')::int >= 150000 AS has_version \gset
SELECT coalesce(array_agg(oid), '{}') AS stale, coalesce(bool_or(collprovider = 'c'), false) AS has_other_libc FROM pg_collation
WHERE CASE WHEN collprovider = 'c' OR collprovider = 'i' AND oid IN (SELECT unnest(indcollation) FROM pg_index)
  THEN collversion IS DISTINCT FROM pg_collation_actual_version(oid) END \gset
\if :has_version
  SELECT datcollversion IS DISTINCT FROM pg_database_collation_actual_version(oid) AS is_default_stale
  FROM pg_database WHERE datname = current_database() \gset
\else
  SELECT :'has_other_libc' AND datcollate NOT IN ('C', 'POSIX') AS is_default_stale FROM pg_database WHERE datname = current_database() \gset
\endif
SELECT :'stale'::oid[] || ARRAY(SELECT oid FROM pg_collation WHERE collprovider = 'd' AND :'is_default_stale') AS changed \gset
SELECT format('REINDEX INDEX %s %s', CASE WHEN NOT indisexclusion THEN 'CONCURRENTLY' END, c.oid::regclass),
  format('SELECT %L', format('rebuilt %s in %s', c.oid::regclass, current_database()))
FROM pg_index JOIN pg_class c ON c.oid = indexrelid
WHERE relkind = 'i' AND indisvalid AND relpersistence <> 't' AND relnamespace <> 'pg_catalog'::regnamespace
AND (indcollation::oid[] && :'changed' OR :'is_default_stale' AND (indexprs IS NOT NULL OR indpred IS NOT NULL)) \gexec
SELECT 'UPDATE pg_collation SET collversion = pg_collation_actual_version(oid) WHERE oid = ANY (' || quote_literal(:'stale') || ')'
WHERE :'is_superuser' AND :'stale' <> '{}' \gexec
SELECT CASE WHEN :'is_superuser'
  THEN 'UPDATE pg_database SET datcollversion = pg_database_collation_actual_version(oid) WHERE datname = current_database()'
  ELSE format('ALTER DATABASE %I REFRESH COLLATION VERSION', current_database()) END WHERE :'has_version' AND :'is_default_stale' \gexec
SQL
}

# Partitions come and go by themselves. Nothing here waits for a lock, except the rows of the migration tables.
schema() {
  databases=$(list_databases 'NOT datistemplate') || exit
  printf '%s\n' "$databases" | while IFS= read -r PGDATABASE; do
    text=$(
      sql -F "$(printf '\t')" -v pattern="${migration_tables:?}" -v busy_tables="${busy_tables:?}" \
        -v busy_columns="${busy_columns:?}" -v times="${times:?}" <<'SQL'
SET lock_timeout = 5000; SET search_path = pg_catalog;
\set own 'pg_class c JOIN pg_namespace n ON n.oid = relnamespace AND nspname !~ ''^(pg_|information_schema$|_timescaledb)'' AND c.oid NOT IN (SELECT inhrelid FROM pg_inherits)'
SELECT c.oid::regclass, attname, format_type(atttypid, atttypmod), attnotnull FROM :own JOIN pg_attribute ON attrelid = c.oid
WHERE relkind IN ('r', 'p', 'v', 'm') AND attnum > 0 AND NOT attisdropped;
SELECT c.oid::regclass, conname, contype FROM :own JOIN pg_constraint ON conrelid = c.oid;
SELECT typname || ' ' || enumlabel FROM pg_enum JOIN pg_type t ON t.oid = enumtypid;
SELECT format('SELECT %L, md5(string_agg(entry, '','' ORDER BY entry)) FROM (SELECT regexp_replace(ROW(%s)::text, %L, '''', ''g'') AS entry FROM %s) entries',
  c.oid::regclass, (SELECT string_agg(quote_ident(attname), ', ' ORDER BY attnum) FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
    WHERE attrelid = c.oid AND attnum > 0 AND typcategory NOT IN ('D', 'T') AND lower(attname) !~ :'busy_columns'), :'times', c.oid::regclass)
FROM :own WHERE relkind = 'r' AND lower(relname) ~ :'pattern' AND lower(relname) !~ :'busy_tables' AND has_table_privilege(c.oid, 'SELECT') \gexec
SQL
    ) || exit
    fingerprint_tables "the schema of $PGDATABASE" "$text"
  done
}
