# shellcheck shell=sh disable=SC2154,SC2034
# Loads a PostgreSQL dump from elsewhere. `import.rs` sets the variables, and passes the dump's databases.

# Prints the role that the app is taken to use in $target: one that an init script has let create schemas, or its owner.
likely_account() {
  sql -v name="$target" <<'SQL'
SELECT rolname FROM pg_roles r, pg_database d
WHERE datname = :'name' AND rolcanlogin AND (r.oid = datdba OR NOT rolsuper AND has_database_privilege(r.oid, d.oid, 'CREATE'))
ORDER BY rolsuper, r.oid <> datdba LIMIT 1;
SQL
}

# The dump replaces what init scripts have created.
recreate() {
  PGDATABASE=template1 sql -v name="$1" -v force="$force" <<'SQL'
SELECT format('ALTER DATABASE %I IS_TEMPLATE false', datname) FROM pg_database WHERE datname = :'name' AND datistemplate \gexec
DROP DATABASE IF EXISTS :"name" :force;
CREATE DATABASE :"name";
SQL
}

create_roles() {
  sql -v roles="$roles" <<'SQL'
SELECT format('CREATE ROLE %I', name) FROM unnest(string_to_array(:'roles', E'\n')) name
WHERE name NOT IN (SELECT rolname FROM pg_roles) \gexec
SQL
}

# Prints an archive as SQL. A new database has the public schema, and functions in indexes may not qualify their names.
unpack() {
  { pg_restore --no-owner --no-tablespaces --no-security-labels -f /dev/stdout ||
    fail 'pg_restore cannot read the dump: it is cut off, damaged, or from a newer PostgreSQL than this one'; } |
    LC_ALL=C sed "1,/^COPY /{
      s/^CREATE SCHEMA public;\$//
      s/^\\(SELECT pg_catalog.set_config('search_path', '\\)\\(', false);\\)\$/\\1pg_catalog, public\\2/
    }"
}

# An app that is no superuser must own its tables to read and migrate them.
hand_over() {
  sql -v app="$app_account" <<'SQL'
SET search_path = pg_catalog;
SELECT format('ALTER %s %s OWNER TO %I', kind, name, :'app') FROM (
  SELECT 1, 'DATABASE', quote_ident(datname), tableoid, oid, 0::oid, datdba FROM pg_database WHERE datname = current_database()
  UNION ALL SELECT 2, 'SCHEMA', quote_ident(nspname), tableoid, oid, oid, nspowner FROM pg_namespace
  UNION ALL SELECT 3, 'TABLE', oid::regclass::text, tableoid, oid, relnamespace, relowner FROM pg_class
    WHERE relkind IN ('r', 'p', 'v', 'm', 'f') OR relkind = 'S'
    AND oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND deptype IN ('a', 'i'))
  UNION ALL SELECT 4, 'TYPE', oid::regtype::text, tableoid, oid, typnamespace, typowner FROM pg_type
    WHERE typtype IN ('d', 'e', 'r') OR typrelid IN (SELECT oid FROM pg_class WHERE relkind = 'c')
  UNION ALL SELECT 5, 'ROUTINE', oid::regprocedure::text, tableoid, oid, pronamespace, proowner FROM pg_proc
  UNION ALL SELECT 6, 'LARGE OBJECT', oid::text, tableoid, oid, 0, lomowner FROM pg_largeobject_metadata
) objects (place, kind, name, catalog, id, schema, owner), pg_roles app
WHERE app.rolname = :'app' AND NOT app.rolsuper AND owner <> app.oid
AND schema NOT IN (SELECT oid FROM pg_namespace WHERE nspname ~ '^(pg_|information_schema$)')
AND (catalog, id) NOT IN (SELECT classid, objid FROM pg_depend WHERE deptype = 'e') ORDER BY place \gexec
SQL
}

can_log_in() {
  [ -n "$(echo "SELECT 1 FROM pg_roles WHERE rolname = :'name' AND rolcanlogin" | sql -v name="$1")" ]
}

load_outside() {
  app_account=${app_account:-$(likely_account)}
  force=$(force_option) && begin_load </dev/null || exit
  first=postgres
  for name; do
    if $has_source && [ "$name" = "$source" ]; then name=$target first=$target; fi
    recreate "$name" || exit
  done
  create_roles || exit
  if $is_archive; then unpack; else copy; fi |
    PGDATABASE=$first sql -v VERBOSITY=terse -v SHOW_CONTEXT=never -v source="$source" -v target="$target" -o /dev/null || exit
  if $has_source && [ -n "$app_account" ]; then
    can_log_in "$app_account" ||
      fail "the app logs in as $app_account, which a new server lacks; set POSTGRES_USER, or create that role in an init script"
    PGDATABASE=$target hand_over || exit
  fi
  PGDATABASE=$first sql -c ANALYZE </dev/null && admit_md5_roles && check >&2 || exit
  admits_restored || fail "the database refuses the service's password: $answer"
  end_load
}

own_databases() {
  list_databases 'NOT datistemplate' | while IFS= read -r PGDATABASE; do
    sql -c "SELECT count(*) || ' ' || current_database() FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
      WHERE relkind IN ('r', 'p') AND nspname !~ '^(pg_|information_schema\$)'
      AND c.oid NOT IN (SELECT objid FROM pg_depend WHERE deptype = 'e')
      HAVING count(*) > 0 OR current_database() <> 'postgres'" </dev/null || exit
  done
}
