# shellcheck shell=sh
# MongoDB. A new data directory is set up through a temporary server on loopback that has no authentication.
# conda-forge has no mongosh, so users are created over the wire protocol, and init scripts cannot be JavaScript.

# These print BSON in hexadecimal.
int32() { printf '%02x%02x0000' $(($1 % 256)) $(($1 / 256)); }
terminated() { printf '%s\0' "$1" | xxd -p | tr -d '\n'; }
document() { echo "$(int32 $((${#1} / 2 + 5)))${1}00"; }
string_field() { text=$(terminated "$2") && echo "02$(terminated "$1")$(int32 $((${#text} / 2)))$text"; }
array_field() { echo "04$(terminated "$1")$(document "$(string_field 0 "$2")")"; }

# create_user DATABASE NAME PASSWORD ROLE, also for init scripts.
create_user() {
  body=$(document "$(string_field createUser "$2")$(string_field pwd "$3")$(array_field roles "$4")$(string_field "\$db" "$1")")
  # OP_MSG: length, request ID, response ID, opcode, flags and one section.
  message=$(int32 $((${#body} / 2 + 21)))$(int32 1)$(int32 0)$(int32 2013)$(int32 0)00$body
  # The reply {ok: 1.0} has 38 bytes.
  nc 127.0.0.1 27017 -e sh -c "echo $message | xxd -r -p; head -c 38 | xxd -p -c 38 | grep -q 6f6b00000000000000f03f" ||
    fail "cannot create the user $2"
}

is_up() { nc 127.0.0.1 27017 -e true; }

initialise() {
  start_temporary_server mongod --bind_ip 127.0.0.1
  [ -z "$user" ] || create_user admin "$user" "$password" root
  run_init_scripts true
  stop_temporary_server
}

drop_root '/data/db /data/configdb' "$@"
read_secrets MONGO_INITDB_ROOT_USERNAME MONGO_INITDB_ROOT_PASSWORD
user=${MONGO_INITDB_ROOT_USERNAME:-} password=${MONGO_INITDB_ROOT_PASSWORD:-}
[ "${user:+set}" = "${password:+set}" ] || fail 'the root user needs both a name and a password'
if [ ! -e /data/db/WiredTiger ] && [ -n "$user$(ls /docker-entrypoint-initdb.d)" ]; then initialise; fi
case " $* " in *' --auth '*) ;; *) set -- "$@" ${user:+--auth} ;; esac
case " $* " in *' --bind_ip'*) ;; *) set -- "$@" --bind_ip_all ;; esac
unset MONGO_INITDB_ROOT_USERNAME MONGO_INITDB_ROOT_PASSWORD
exec "$@"
