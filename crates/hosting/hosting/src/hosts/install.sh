#!/bin/sh
# Makes this machine a host of the control plane at @URL@: fetches its agent, checks it, joins, and starts it.
# Usage: sh muster-join.sh JOIN-TOKEN [options of "muster agent join"]
#        sh muster-join.sh --supervisor [--collector=VERSION|URL[#sha256=HASH]] [options of "muster supervisor install"]
set -eu

url='@URL@'
token=${1:-}
[ -n "$token" ] || { echo 'muster-join: pass the join token as the first argument' >&2; exit 64; }
shift

authority='@AUTHORITY@'

hash_of() {
  case $1 in
@HASHES@
    *) return 1 ;;
  esac
}

# OpenSSL uses the processor's SHA instructions, which many builds of sha256sum do not.
has_hash() {
  sum=$(openssl sha256 -r 2>/dev/null < "$1") || sum=$(sha256sum < "$1")
  [ "${sum%% *}" = "$2" ]
}

arch=$(uname -m)
case $arch in
  amd64) arch=x86_64 ;;
  arm64) arch=aarch64 ;;
esac
[ "$(id -u)" = 0 ] || { echo 'muster-join: must be run as root; use sudo' >&2; exit 77; }
[ "$(uname -s)" = Linux ] || { echo "muster-join: hosts require Linux, but this is $(uname -s)" >&2; exit 69; }
hash=$(hash_of "$arch") || {
  echo "muster-join: $url has no agent binary for $arch; put one in its data directory as agents/muster-$arch" >&2
  exit 69
}

# The agent goes where it is kept at once, under another name until it is checked: /tmp may not allow programs.
into=${MUSTER_INSTALL_DIR:-/usr/local/bin}
mkdir -p "$into"
new=$into/.muster.$$
ca=$into/.muster-ca.$$
trap 'rm -f "$new" "$new.tar.gz" "$ca"' EXIT
fetch="curl -fsS --retry 5 --retry-connrefused"
if [ -n "$authority" ]; then
  printf '%s\n' "$authority" > "$ca"
  fetch="$fetch --cacert $ca"
fi
if [ -x "$into/muster" ] && has_hash "$into/muster" "$hash"; then
  echo "muster-join: the agent is already installed"
else
  echo "muster-join: downloading the agent for $arch"
  $fetch "$url/api/agent/v1/binary/$arch" -o "$new"
  has_hash "$new" "$hash" || { echo 'muster-join: checksum mismatch in the downloaded agent' >&2; exit 65; }
  chmod 755 "$new"
  case $("$new" --version </dev/null) in
    'muster '*) ;;
    *)
      echo "muster-join: the agent from $url does not run on this machine; nothing was installed" >&2
      echo "muster-join: put a static Linux build into the server's data directory as agents/muster-$arch and restart the server," >&2
      echo "muster-join: or set MUSTER_INSTALL_DIR if $into is mounted noexec" >&2
      exit 69
      ;;
  esac
  mv -f "$new" "$into/muster"
fi

no_collector() {
  echo "muster-join: $2; the supervisor was not installed" >&2
  exit "$1"
}

# Prints the SHA-256 that is published beside an archive. Upstream has a file for each archive, or one list for a release.
published_hash() {
  get='curl -fsL --retry 5 --proto =https --url'
  { $get "$1.sha256" | awk '{ print $1 }' | grep -Eix -m 1 '[0-9a-f]{64}'; } ||
    $get "${1%/*}/opentelemetry-collector-releases_otelcol-contrib_checksums.txt" | awk -v file="${1##*/}" '$2 == file { print $1; exit }'
}

# Installs otelcol-contrib from a release archive. Upstream's .deb and .rpm would start a second, unmanaged Collector.
install_collector() {
  from=${1%%'#sha256='*} expected=
  [ "$from" = "$1" ] || expected=${1#*'#sha256='}
  case $from in
    *://*) ;;
    *)
      file=otelcol-contrib_${from}_linux_$(echo "$arch" | sed 's/x86_64/amd64/;s/aarch64/arm64/').tar.gz
      from=https://github.com/open-telemetry/opentelemetry-collector-releases/releases/download/v$from/$file
      ;;
  esac
  case $expected:$from in
    :https://*) expected=$(published_hash "$from") ;;
  esac
  case $expected:$from in
    :file://*) ;; # A local file is no download.
    :*) no_collector 65 "found no checksum over HTTPS for the Collector; check its version or URL, or append #sha256=HASH to it" ;;
  esac
  echo "muster-join: downloading the Collector"
  curl -fsSL --retry 5 --proto-redir =https --url "$from" -o "$new.tar.gz" || no_collector 69 "cannot download the Collector"
  [ -z "$expected" ] || has_hash "$new.tar.gz" "$(echo "$expected" | tr A-F a-f)" ||
    no_collector 65 "checksum mismatch in the downloaded Collector"
  { tar -xzOf "$new.tar.gz" otelcol-contrib > "$new" && chmod 755 "$new" && "$new" --version </dev/null; } ||
    no_collector 69 "the archive has no otelcol-contrib that runs on this machine"
  mv -f "$new" "$into/otelcol-contrib"
}

if [ "$token" = --supervisor ]; then
  collector=
  for option; do
    shift
    case $option in
      --collector=*)
        install_collector "${option#*=}"
        collector=$into/otelcol-contrib
        set -- "$@" --executable "$collector"
        ;;
      *) set -- "$@" "$option" ;;
    esac
  done
  MUSTER_CA_PEM="$authority" "$into/muster" supervisor install "$@"
  # The link tells `muster uninstall supervisor` that the Collector came with the supervisor.
  [ -z "$collector" ] || [ ! -d /etc/muster-supervisor ] || ln -sfn "$collector" /etc/muster-supervisor/downloaded-collector
  exit
fi

# The networks of all hosts are made of the same addresses, which the control plane chooses.
export MUSTER_AGENT_NETWORK_RANGE="${MUSTER_AGENT_NETWORK_RANGE:-@NETWORKS@}"
printf '%s' "$token" | MUSTER_CA_PEM="$authority" "$into/muster" agent join --server "$url" --token-stdin --start "$@"
