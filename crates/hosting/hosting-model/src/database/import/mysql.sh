# shellcheck shell=sh disable=SC2154,SC2016
# Loads a MySQL or MariaDB dump from elsewhere. `import.rs` sets the variables, and passes the dump's databases.

identifier() { printf '`%s`' "$(printf %s "$1" | sed 's/`/``/g')"; }

# Copies a dump, in which $source becomes $target.
rename_source() {
  if ! $has_source || [ "$source" = "$target" ]; then
    copy
    return
  fi
  old=$(identifier "$source" | sed 's/[][\\.*^$/]/\\&/g') new=$(identifier "$target" | sed 's/[\\&/]/\\&/g')
  LC_ALL=C sed "/^USE /s/$old/$new/; /^CREATE DATABASE /s/$old/$new/; /^ALTER DATABASE /s/$old/$new/"
}

# The image has granted its account only the database in its variable.
grant_target() {
  hex=$(printf %s "$app_account" | od -An -v -tx1 | tr -d ' \n')
  grantees=$(sql -e "SELECT CONCAT(QUOTE(user), '@', QUOTE(host)) FROM mysql.user WHERE BINARY user = UNHEX('$hex')") || exit
  [ -n "$grantees" ] ||
    fail "the app logs in as $app_account, which a new server lacks; set MYSQL_USER, or create that account in an init script"
  pattern=$(identifier "$target" | sed 's/[_%]/\\&/g')
  printf '%s\n' "$grantees" | while IFS= read -r grantee; do printf 'GRANT ALL ON %s.* TO %s;\n' "$pattern" "$grantee"; done | sql
}

load_outside() {
  app_account=${app_account:-$(variable MARIADB_USER MYSQL_USER)}
  begin_load </dev/null || exit
  # The dump replaces what init scripts have created.
  start=''
  for name; do
    if $has_source && [ "$name" = "$source" ]; then
      name=$target start="CREATE DATABASE $(identifier "$name"); USE $(identifier "$name");"
    fi
    sql -e "DROP DATABASE IF EXISTS $(identifier "$name")" </dev/null || exit
  done
  # The client prints a failed statement, which has rows in it, before its error.
  { printf '%s\n' "$start" && rename_source; } | batch --init-command="$session" --binary-mode 2>&1 >/dev/null |
    sed -n '/^ERROR/p' >&2 || exit
  if $has_source && $is_root && [ -n "$app_account" ] && [ "$app_account" != "$user" ]; then grant_target </dev/null || exit; fi
  check >&2 || exit
  admits_restored || fail "the database refuses the service's password: $answer"
  end_load
}

own_databases() {
  sql -e "SELECT CONCAT((SELECT COUNT(*) FROM information_schema.tables WHERE HEX(table_schema) = HEX(schema_name)), ' ', schema_name)
    FROM information_schema.schemata WHERE schema_name NOT IN ($system) AND schema_name NOT LIKE '#mysql50#%'"
}
