# shellcheck shell=sh
# MongoDB: every database and user. The server sets $port if the container's command does.

run() {
  program=$1 && shift
  [ -z "$password" ] || set -- --username="${user:-root}" --password="$password" --authenticationDatabase=admin "$@"
  "$program" --host=127.0.0.1 --port="${port:-${MONGODB_PORT_NUMBER:-27017}}" "$@"
}

connect() {
  tool mongodump >/dev/null
  user=$(variable MONGO_INITDB_ROOT_USERNAME MONGODB_INITDB_ROOT_USERNAME MONGODB_ROOT_USER)
  password=$(variable MONGO_INITDB_ROOT_PASSWORD MONGODB_INITDB_ROOT_PASSWORD MONGODB_ROOT_PASSWORD)
  answer=$(run mongodump --db=admin --collection=system.version --archive 2>&1 >/dev/null) && return
  case $answer in
    *uthentication* | *nauthorized*) refused 'MONGO_INITDB_ROOT_USERNAME and MONGO_INITDB_ROOT_PASSWORD' ;;
  esac
  return 1
}

dump() { run mongodump --archive; }

restore() { run mongorestore --archive --stopOnError "$@" >&2; }

# Collections replace those of init scripts. Users are only added: replacing the one who is logged in ends its session.
import() {
  if [ -z "$password" ]; then
    restore --drop
    return
  fi
  { tee /dev/fd/3 | restore --nsInclude=admin.system.users --nsInclude=admin.system.roles --nsInclude=admin.system.version; } 3>&1 |
    restore --drop --nsExclude=admin.system.users --nsExclude=admin.system.roles
}

# Every command logs in over the network.
load() { import && check >&2; }

check() { run mongodump --archive >/dev/null && echo 'read every collection'; }
