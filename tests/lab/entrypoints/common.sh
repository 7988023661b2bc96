#!/bin/sh -e
# The start of each database image's entry point. As in the official images, it runs any other command unchanged.

case ${1:-} in -* | *.conf) set -- "$LAB_SERVER" "$@" ;; esac
[ "$1" = "$LAB_SERVER" ] || exec "$@"

fail() {
  echo "Error: $*" >&2
  exit 1
}

# Sets each of these variables from the file that NAME_FILE names, if any.
read_secrets() {
  for name; do
    value='' file=''
    eval "value=\${$name:-} file=\${${name}_FILE:-}"
    [ -n "$file" ] || continue
    [ -z "$value" ] || fail "set only one of $name and ${name}_FILE"
    value=$(cat "$file")
    export "$name=$value"
    unset "${name}_FILE"
  done
}

# As root, gives the directories in $1 to the server's user, and starts over as that user with the other arguments.
drop_root() {
  [ "$(id -u)" = 0 ] || return 0
  for directory in $1; do chown -R "$LAB_USER" "$directory"; done
  shift
  export HOME="$LAB_HOME"
  exec start-stop-daemon -S -c "$LAB_USER" -p /none -x "$0" -- "$@"
}

# Runs the files in /docker-entrypoint-initdb.d. The arguments are the SQL client.
run_init_scripts() {
  for script in /docker-entrypoint-initdb.d/*; do
    # shellcheck disable=SC1090
    case $script in
      *.sql) "$@" <"$script" ;;
      *.sql.gz) zcat "$script" | "$@" ;;
      *.sh) if [ -x "$script" ]; then "$script"; else . "$script"; fi ;;
    esac
  done
}

# Starts a server in the background, and waits until the function `is_up` succeeds.
start_temporary_server() {
  "$@" &
  temporary=$!
  until is_up >/dev/null 2>&1; do
    kill -0 "$temporary" || fail 'the temporary server did not start'
    sleep 0.2
  done
}

stop_temporary_server() {
  kill "$temporary"
  wait "$temporary"
}
