# shellcheck shell=sh
# MongoDB: every database and user. The server sets $port if the container's command does.
# The dump of a replica set begins with a line that names its member, and includes the writes made while it was taken.
# An archive has its own manifest: it lists its collections with their checksums, which mongorestore compares.

port=${port:-${MONGODB_PORT_NUMBER:-27017}}

run() {
  program=$1 && shift
  [ -z "$password" ] || set -- --username="${user:-root}" --password="$password" --authenticationDatabase=admin "$@"
  "$program" --host=127.0.0.1 --port="$port" "$@"
}

javascript() {
  shell=$(tool mongosh mongo) || exit
  # The shells write to the home directory, which is the volume in the official image.
  output=$(HOME=/tmp run "$shell" --quiet --norc --eval "
    function must(reply) { if (!reply.ok || reply.writeErrors) throw Error(JSON.stringify(reply)); return reply; }
    var hello = must(db.adminCommand({isMaster: 1})), result = ''; $1; print('result:' + result)" </dev/null 2>&1) || fail "$output"
  printf '%s\n' "$output" | sed -n 's/^result://p'
}

has_data() { answer=$(run mongodump --db=admin --collection=system.version --archive 2>&1 >/dev/null); }

connect() {
  tool mongodump >/dev/null
  user=$(variable MONGO_INITDB_ROOT_USERNAME MONGODB_INITDB_ROOT_USERNAME MONGODB_ROOT_USER)
  password=$(variable MONGO_INITDB_ROOT_PASSWORD MONGODB_INITDB_ROOT_PASSWORD MONGODB_ROOT_PASSWORD)
  has_data && return
  # A new member of a replica set has no data until `load` initiates the set.
  case ${is_loading:-}$answer in true*NotPrimaryOrSecondary* | true*NotMasterOrSecondary*) return 0 ;; esac
  case $answer in
    *uthentication* | *nauthorized*) refused 'MONGO_INITDB_ROOT_USERNAME and MONGO_INITDB_ROOT_PASSWORD' ;;
  esac
  return 1
}

# Prints the address of a replica set's only member, and nothing for a standalone server.
member() {
  size=$(run mongodump --quiet --db=local --collection=system.replset --out=- | wc -c)
  [ "$size" -eq 0 ] || javascript "if (hello.setName) {
    var instead = '; set dump_command and restore_command, or x-muster.backup.mode: stop';
    if (rs.conf().members.length > 1) throw Error('a dump cannot restore a replica set with several members' + instead);
    if (!/^(127[.0-9]+|[\\w.-]*[a-z][\\w.-]*):$port\$/i.test(hello.me))
      throw Error('a dump can restore a member only with a host name and the port $port, not ' + hello.me + instead);
    result = hello.me;
  }"
}

# Prints `MARK NAME` for each collection with a document. The mark names that record, and is never used again. Prints
# nothing if the image has no shell.
first_records() {
  (javascript "for (var entry of must(db.adminCommand({listDatabases: 1})).databases) {
    if (/^(admin|config|local)\$/.test(entry.name)) continue;
    var database = db.getSiblingDB(entry.name);
    for (var info of database.getCollectionInfos({type: 'collection'})) {
      var name = entry.name + '.' + info.name;
      if (info.options.clusteredIndex || /[.]system[.]|[^\\w.-]/.test(name)) continue;
      var query = {find: info.name, projection: {_id: 1}, limit: 1, showRecordId: true};
      var first = must(database.runCommand(query)).cursor.firstBatch[0];
      if (first) print('result:' + encodeURI(JSON.stringify(info.info.uuid) + first['\$recordId']) + ' ' + name);
    }
  }") 2>/dev/null
}

# Prints the collections in $report, which is the log of mongodump.
inventory() {
  printf '%s\n' "$report" | tr -d '\140' | sed -n '/done dumping admin[.]/d; /done dumping config[.]/d
    s/.*done dumping \(.*\) (\([0-9]*\) document.*/\2 \1/p'
}

# The server keeps its write lock when the client that took it is gone. So this script runs in a session of its own, which
# no signal to the dump reaches, and unlocks however mongodump ends. Its arguments are the options to connect with.
# shellcheck disable=SC2016
locked_dump='trap "status=1" TERM PIPE
status=0
if said=$("$shell" "$@" --quiet --norc --eval "var reply = db.adminCommand({fsync: 1, lock: true});
  if (!reply.ok) throw Error(reply.errmsg)" 2>&1); then
  tries=600
  { mongodump "$@" --archive || kill 0; } | sh -c "$steady_copy" sh "$stall_seconds" || status=1
else
  # The server may have taken the lock before the shell failed.
  tries=1 status=1
  echo "cannot hold back writes for the dump: $said" >&2
fi
until "$shell" "$@" --quiet --norc --eval "try { db.adminCommand({fsyncUnlock: 1}) } catch (error) {
  if (error.codeName != \"IllegalOperation\" && !/not locked/.test(error.message)) throw error }" >/dev/null 2>&1; do
  [ $((tries -= 1)) -gt 0 ] || { echo "if writes still wait, run db.fsyncUnlock() or restart the service" >&2; exit 1; }
  sleep 1
done
exit "$status"'

detached() {
  HOME=/tmp shell=$shell steady_copy=${steady_copy:?} stall_seconds=${stall_seconds:?} setsid sh -c "$locked_dump" sh "$@" </dev/null
}

# Writes an archive of one moment. A standalone server has no log to replay, so its writers wait.
archive() {
  if [ -n "$member" ]; then
    run mongodump --archive --oplog
  elif shell=$(command -v mongosh || command -v mongo) && command -v setsid >/dev/null; then
    # The end of this copy tells the other session that the dump was killed.
    run detached | copy
  else
    echo 'the image cannot hold back writes without mongosh and setsid, so each collection is of its own moment' >&4
    run mongodump --archive
  fi
}

# An archive has no room for another manifest, so it is compared with the server at once.
dump() {
  member=$(member) || exit
  [ -z "$member" ] || echo "#member $member"
  before=$(first_records)
  report=$(archive 4>&2 2>&1 >&3) || fail "$report"
  lasting=$(printf '%s\n' "$before" "$(first_records)" | sort | uniq -d | sed -n 's/^[^ ]* /1 /p')
  compare "$lasting" 'check the configuration of mongodump, or set mode: stop'
} 3>&1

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

# Makes the server the primary of a set with the member $1, unless it is standalone. The service may initiate the set too.
# Connected clients ignore a primary of an earlier term than they know, so the next start takes its term from the clock.
initiate() {
  case $1 in *[!A-Za-z0-9_.:-]*) fail 'the dump names no valid member of a replica set' ;; esac
  (echo "127.0.0.1 ${1%:*}" >>/etc/hosts) 2>/dev/null
  javascript "if (hello.setName || hello.isreplicaset) {
    var options = must(db.adminCommand({getCmdLineOpts: 1})).parsed.replication, cause = '';
    var config = {_id: (options.replSet || options.replSetName).split('/')[0], members: [{_id: 0, host: '$1'}]};
    try { must(db.adminCommand({replSetInitiate: config})); } catch (error) { cause = error.message; }
    for (var tries = 0; !db.adminCommand({isMaster: 1}).ismaster; tries++) {
      if (tries > 600) throw Error('the replica set has no primary: ' + cause);
      sleep(100);
    }
    var local = db.getSiblingDB('local'), vote = local.replset.election.findOne();
    vote.term = NumberLong('$(($(date +%s) - 1700000000))');
    must(local.runCommand({drop: 'replset.election'}));
    must(local.runCommand({insert: 'replset.election', documents: [vote], writeConcern: {w: 1, j: true}}));
  }
  // A replay cannot be combined with the filters of import, so the collections of init scripts go first.
  for (var entry of must(db.adminCommand({listDatabases: 1})).databases) {
    if (!/^(admin|config|local)\$/.test(entry.name)) must(db.getSiblingDB(entry.name).dropDatabase());
  }" >/dev/null
}

# Every command logs in over the network.
load() {
  first=$(dd bs=1 count=1 2>/dev/null)
  if [ "$first" = '#' ]; then
    read -r _ member && initiate "$member" && restore --oplogReplay || exit
  else
    # Such a dump names no member, so only the service can initiate a set.
    is_loading='' && await 60
    { printf %s "$first" && cat; } | import || exit
  fi
  check >&2
}

check() {
  report=$(run mongodump --archive 2>&1 >/dev/null) || fail "$report"
  inventory | awk '{ documents += $1 } END { printf "read %.0f documents in %d collections\n", documents, NR }'
}

# Apps create collections as they write, so only the records of their migration tools count.
schema() {
  compatibility=$(javascript "var reply = must(db.adminCommand({getParameter: 1, featureCompatibilityVersion: 1}));
    result = JSON.stringify(reply.featureCompatibilityVersion)") || exit
  fingerprint 'the version of its files' "$compatibility"
  history=$(javascript "for (var entry of must(db.adminCommand({listDatabases: 1})).databases) {
    if (/^(admin|config|local)\$/.test(entry.name)) continue;
    var database = db.getSiblingDB(entry.name);
    for (var name of database.getCollectionNames().sort()) {
      if (!/${migration_tables:?}|^changelog\$/i.test(name) || /${busy_tables:?}/i.test(name)) continue;
      var documents = JSON.stringify(database.getCollection(name).find().sort({_id: 1}).toArray());
      documents = JSON.stringify(JSON.parse(documents), function (key, value) { return /${busy_columns:?}/i.test(key) ? undefined : value; });
      result += entry.name + '.' + name + '\t' + documents + '\nresult:';
    }
  }") || exit
  fingerprint_tables 'the history of its migrations' "$history"
}
