#!/bin/sh
# Installs or upgrades Muster from a release, starts the server under systemd and prints the login.
# It never changes an existing unit or setting, and never deletes data.
set -eu

# tools/dist fills these in.
default_url=''
default_key=''
default_sums=''

prefix=/usr/local
program=$prefix/bin/muster
unit=/etc/systemd/system/muster.service
settings=/etc/default/muster
acme_ca_copy=/etc/muster/acme-ca.pem

usage() {
  cat <<'END'
Usage: sh install.sh [OPTIONS]

Install or upgrade Muster in /usr/local, start the server and print the login.

Options:
  --release-url URL  Directory with the release's files (https, http or file) [env: MUSTER_RELEASE_URL]
  --release-key KEY  Require a signature by this minisign public key [env: MUSTER_RELEASE_KEY]
  --public-url URL   URL at which users, agents and hosts reach a new server [env: MUSTER_PUBLIC_URL]
                     [default: https://ADDRESS:5050 with this machine's first IPv4 address]
  --acme             Get a certificate that browsers trust for the URL's name, and accept the CA's terms. Port 80 must be open.
                     The console is then on port 5443, or on 443 if the URL has no port [default: ask on a terminal]
  --no-acme          Do not ask
  --acme-email ADDRESS, --acme-directory URL, --acme-ca FILE
                     The contact address, another CA than Let's Encrypt, and the roots of that CA's URL
  --recover FILE     Bring back a lost server from its recovery file, in place of a new one
  --no-server        Install the files, but do not set up, start or restart a server
  -h, --help         Print help
END
}

say() { printf 'muster-install: %s\n' "$*"; }
die() { say "$@" >&2; exit 1; }
have() { command -v "$1" >/dev/null 2>&1; }

parse_options() {
  url=${MUSTER_RELEASE_URL:-$default_url} required_key=${MUSTER_RELEASE_KEY:-} public_url=${MUSTER_PUBLIC_URL:-} server=yes
  recovery_file='' acme='' acme_email='' acme_directory='' acme_ca=''
  while [ $# -gt 0 ]; do
    case $1 in
      -h | --help) usage; exit ;;
      --no-server) server=''; shift; continue ;;
      --acme) acme=yes; shift; continue ;;
      --no-acme) acme=no; shift; continue ;;
      --*=*) option=${1%%=*} value=${1#*=} ;;
      *) option=$1 value=${2:-}; [ $# -lt 2 ] || shift ;;
    esac
    shift
    case $option in
      --release-url) url=$value ;;
      --release-key) required_key=$value ;;
      --public-url) public_url=$value ;;
      --acme-email) acme_email=$value ;;
      --acme-directory) acme_directory=$value ;;
      --acme-ca) acme_ca=$value ;;
      --recover) recovery_file=$value ;;
      *) die "unknown option $option; see --help" ;;
    esac
    [ -n "$value" ] || die "$option needs a value"
  done
  [ -z "$recovery_file" ] || [ -r "$recovery_file" ] || die "cannot read $recovery_file"
  [ -z "$recovery_file" ] || [ -n "$server" ] || die "--recover cannot be used with --no-server"
  url=${url%/}
  case $url in
    https://*) protocols='=https' ;;
    http://*) protocols='=http,https' ;;
    file://*) protocols='=file' ;;
    '') die "this copy of the script has no release URL; pass --release-url or set MUSTER_RELEASE_URL" ;;
    *) die "the release URL must start with https://, http:// or file://, but is $url" ;;
  esac
  [ -z "$public_url" ] || printf '%s\n' "$public_url" | grep -Eqx 'https://[][A-Za-z0-9.:-]+/?' ||
    die "invalid public URL $public_url; expected one like https://muster.example.org:5050"
  [ -z "$acme_email$acme_directory$acme_ca" ] || [ "$acme" = yes ] || die "the --acme-* options need --acme"
  [ "$acme" != yes ] || [ -n "$server" ] || die "--acme conflicts with --no-server"
  # These values go into the settings file unquoted.
  case $acme_email$acme_directory in
    *[!]A-Za-z0-9._~:/%+@=[-]*) die "--acme-email or --acme-directory has a character that is not allowed" ;;
  esac
  [ -z "$acme_ca" ] || grep -qs 'BEGIN CERTIFICATE' "$acme_ca" || die "--acme-ca: no PEM certificate in $acme_ca"
}

setting() { sed -n "s/^ *$1=//p" $settings 2>/dev/null | tail -n 1 | tr -d "\"'"; }
uses_acme() { [ "$(setting MUSTER_ACME)" = true ]; }

# Sets `name` to the server's DNS name, if it has one, and `acme` to the user's choice.
choose_acme() {
  address=${public_url:-$(setting MUSTER_PUBLIC_URL)}
  name=$(printf '%s\n' "$address" | sed -En 's|^https://([A-Za-z0-9.-]+\.[A-Za-z][A-Za-z0-9-]*)(:[0-9]+)?/?$|\1|p')
  if [ -z "$acme" ] && [ -n "$name" ] && [ -n "$new_unit" ] && [ -t 0 ] && [ -z "$(setting MUSTER_ACME)" ]; then
    say "Let's Encrypt can issue a certificate that browsers trust, if $name points to this machine and port 80 is open."
    printf 'Get one, and accept the terms at https://letsencrypt.org/repository/? [Y/n] '
    read -r answer || answer=n
    case $answer in '' | [Yy]*) acme=yes ;; esac
  fi
  [ "$acme" = yes ] || return 0
  [ -n "$name" ] || die "--acme needs a DNS name, such as --public-url https://muster.example.org:5050"
  [ -n "$new_unit" ] || property EnvironmentFiles | grep -q "^$settings " ||
    die "muster.service does not read $settings; add --acme to its command and AmbientCapabilities=CAP_NET_BIND_SERVICE yourself"
  acme_url=https://$name:5443
  case ${public_url%/} in
    # Hosts and the CLI need a port of their own, where they find the server's CA.
    "https://$name" | "https://$name:443") acme_url=https://$name public_url=https://$name:5050 ;;
  esac
}

add_setting() {
  if [ -z "$2" ] || [ "$(setting "$1")" = "$2" ]; then
    return
  elif grep -qs "^ *$1=" $settings; then
    say "warning: $1=$2 is ignored, because $settings already sets it" >&2
  else
    [ -e $settings ] || install -D -m 600 /dev/null $settings
    [ -z "$(tail -c 1 $settings)" ] || echo >>$settings
    printf '%s=%s\n' "$1" "$2" >>$settings
    changed=yes
  fi
}

configure_acme() {
  add_setting MUSTER_ACME true
  add_setting MUSTER_ACME_URL "$acme_url"
  add_setting MUSTER_ACME_EMAIL "$acme_email"
  add_setting MUSTER_ACME_DIRECTORY "$acme_directory"
  if [ -n "$acme_ca" ]; then
    # The server cannot read home directories or /tmp.
    same_content "$acme_ca" $acme_ca_copy || install -D -m 644 "$acme_ca" $acme_ca_copy
    add_setting MUSTER_ACME_CA $acme_ca_copy
  fi
  if [ -z "$new_unit" ] && ! property AmbientCapabilities | grep -qi net_bind_service; then
    mkdir -p $unit.d
    printf '[Service]\nAmbientCapabilities=CAP_NET_BIND_SERVICE\n' >$unit.d/acme.conf
    changed=yes
  fi
}

check_machine() {
  [ "$(uname -s)" = Linux ] || die "releases are for Linux, but this is $(uname -s); build Muster with Cargo"
  case $(uname -m) in
    x86_64 | amd64) arch=amd64 ;;
    aarch64 | arm64) arch=arm64 ;;
    *) die "releases are for amd64 and arm64, but this is $(uname -m)" ;;
  esac
  [ "$(id -u)" = 0 ] || die "must be run as root; use sudo"
  for tool in curl tar gzip sha256sum; do
    have $tool || die "$tool not found; install it and run this script again"
  done
  [ ! -e /usr/bin/muster ] || die "/usr/bin/muster exists; upgrade it with the release's .deb or .rpm instead"
  [ -n "$server" ] || return 0
  [ -d /run/systemd/system ] || die "systemd is not running; pass --no-server, then run 'muster server' under your own supervisor"
  case $(property LoadState):$(property ExecStart) in
    not-found:*) new_unit=yes ;;
    loaded:*"path=$program "*) new_unit='' ;;
    *) die "muster.service exists, but is masked or does not run $program; pass --no-server to install only the files" ;;
  esac
}

property() { systemctl show --property "$1" --value muster.service; }

download() {
  curl --fail --silent --show-error --location --proto "$protocols" --retry 3 --connect-timeout 20 --speed-limit 1000 --speed-time 60 \
    --output "$work/$1" "$url/$1" || die "cannot download $url/$1; nothing was installed"
}

# OpenSSL verifies Ed25519 on the command line from version 3.
can_verify_signatures() { have minisign || openssl pkeyutl -help 2>&1 | grep -q -e -rawin; }

# A minisign key and a signature are base64 of 10 bytes of header and the Ed25519 value. The file's BLAKE2b hash is signed.
is_signed() {
  if have minisign; then
    minisign -V -q -P "$key" -m "$work/SHA256SUMS"
    return
  fi
  # The first bytes are the DER header of an Ed25519 public key.
  { printf '\060\052\060\005\006\003\053\145\160\003\041\000'; printf '%s\n' "$key" | openssl base64 -d -A | tail -c +11; } >"$work/key.der"
  sed -n 2p "$work/SHA256SUMS.minisig" | openssl base64 -d -A | tail -c +11 >"$work/signature"
  openssl dgst -blake2b512 -binary -out "$work/hash" "$work/SHA256SUMS" &&
    openssl pkeyutl -verify -pubin -keyform DER -inkey "$work/key.der" -rawin -in "$work/hash" -sigfile "$work/signature" >/dev/null 2>&1
}

# SHA256SUMS comes from the same place as the tarball, so either a key or this script itself must vouch for `line`.
verify_origin() {
  key=${required_key:-$default_key}
  if [ -n "$key" ] && can_verify_signatures; then
    download SHA256SUMS.minisig
    is_signed || die "SHA256SUMS is not signed by the key $key; nothing was installed"
    say "verified the signature of SHA256SUMS with the key $key"
    return
  fi
  if [ -z "$required_key" ]; then
    case " $default_sums " in
      *" ${line%% *} "*) say "verified that $tarball is the one that this script was released with"; return ;;
    esac
  fi
  [ -z "$key" ] || die "cannot verify the release's signature; install minisign or OpenSSL 3. Nothing was installed"
  die "cannot verify $tarball; use the install.sh of its release, or pass --release-key. Nothing was installed"
}

fetch_release() {
  download SHA256SUMS
  line=$(grep -E -m 1 "^[0-9a-f]{64}  muster-[0-9][0-9A-Za-z.+-]*-linux-$arch\\.tar\\.gz\$" "$work/SHA256SUMS") ||
    die "$url/SHA256SUMS lists no tarball for $arch"
  tarball=${line##* }
  version=${tarball#muster-}
  version=${version%-linux-*}
  verify_origin
  refuse_downgrade
  say "downloading $tarball"
  download "$tarball"
  (cd "$work" && echo "$line" | sha256sum -c >/dev/null 2>&1) || die "checksum mismatch in $tarball; nothing was installed"
  say "verified the checksum of $tarball"
  tar -xzof "$work/$tarball" -C "$work" || die "cannot unpack $tarball in $work; set TMPDIR to a directory with more space"
  files=$work/${tarball%.tar.gz}
  [ -f "$files/share/muster/muster.service" ] || die "$tarball predates this script; install it by hand"
}

refuse_downgrade() {
  installed=$("$program" --version 2>/dev/null </dev/null | sed -n 's/^muster \([^ ]*\).*/\1/p')
  # With a tilde, a pre-release sorts before its release.
  newest=$(printf '%s\n' "$installed" "$version" | tr - '~' | sort -V | tail -n 1 | tr '~' -)
  [ "$newest" = "$version" ] || die "Muster $installed is installed, and $version may not be able to read its database; nothing was installed"
}

same_content() { [ -f "$2" ] && [ "$(sha256sum <"$1")" = "$(sha256sum <"$2")" ]; }

install_files() {
  # The binary is tried at its destination, because the temporary directory may be mounted noexec.
  install -D "$files/muster" "$staged"
  "$staged" --version >/dev/null </dev/null || die "the binary in $tarball does not run on this machine; nothing was installed"
  changed=''
  if ! same_content "$staged" "$program"; then
    mv -f "$staged" "$program"
    changed=yes
  fi
  # A previous release's binary for another architecture must not outlive that release.
  for file in "$prefix"/lib/muster/muster-*; do
    [ ! -e "$file" ] || [ -e "$files/lib/muster/${file##*/}" ] || { rm "$file"; changed=yes; }
  done
  for file in "$files"/lib/muster/*; do
    same_content "$file" "$prefix/lib/muster/${file##*/}" || { install -D "$file" "$prefix/lib/muster/${file##*/}"; changed=yes; }
  done
  (cd "$files" && find share -type f) | while read -r file; do install -D -m 644 "$files/$file" "$prefix/$file"; done
  say "installed Muster $version as $program"
}

own_address() {
  address=$(ip -o -4 address show scope global 2>/dev/null | sed -n '1s/.* inet \([0-9.]*\).*/\1/p')
  echo "${address:-$(uname -n)}"
}

configure_server() {
  if [ -n "$new_unit" ]; then
    getent passwd muster >/dev/null || useradd --system --user-group --home-dir /var/lib/muster --shell /usr/sbin/nologin muster
    [ -e $settings ] || install -D -m 600 "$files/share/muster/default" $settings
  fi
  if [ -n "$recovery_file" ]; then
    : # The URL is that of the lost server.
  elif [ -n "$new_unit" ] && ! grep -q '^ *MUSTER_PUBLIC_URL=' $settings; then
    printf '\nMUSTER_PUBLIC_URL=%s\n' "${public_url:-https://$(own_address):5050}" >>$settings
  elif [ -n "$public_url" ] && ! grep -qsxF "MUSTER_PUBLIC_URL=$public_url" $settings; then
    say "warning: $public_url is ignored, because the server is already configured; see $settings and 'systemctl cat muster'" >&2
  fi
  [ "$acme" != yes ] || configure_acme
  if [ -n "$new_unit" ]; then
    install -m 644 "$files/share/muster/muster.service" $unit
  elif ! property ExecStartPre | grep -q link-agents; then
    mkdir -p $unit.d
    printf '[Service]\nExecStartPre=-%s\n' "$prefix/lib/muster/link-agents" >$unit.d/link-agents.conf
    changed=yes
  fi
  systemctl daemon-reload
  [ -z "$new_unit" ] || [ -n "$recovery_file" ] || systemctl enable --quiet muster.service
}

# Whether the server runs the installed binary. An interrupted run or --no-server can leave it running the previous one.
server_is_current() {
  [ -z "$changed" ] || return 1
  [ "$(readlink "/proc/$(property MainPID)/exe")" = "$(readlink -f $program)" ] || return 1
  # A server in a restart loop has a process at times, too.
  invocation=$(property InvocationID)
  [ "$(property NRestarts)" = 0 ] || server_is_listening
}

server_log() { journalctl --quiet --no-pager --output cat "_SYSTEMD_INVOCATION_ID=$invocation"; }
server_is_listening() { server_log | grep -q '^console  '; }

start_server() {
  if server_is_current; then
    say "the server is already running this version; its address is in 'journalctl -u muster'"
    return
  fi
  say "starting the server"
  systemctl reset-failed muster.service 2>/dev/null || true
  systemctl restart muster.service || die "the server did not start; see 'journalctl -u muster'"
  invocation=$(property InvocationID)
  waited=0
  until server_is_listening; do
    if [ "$(property SubState)" != running ] || [ "$(property InvocationID)" != "$invocation" ]; then
      journalctl --sync || true
      server_log | tail -n 20 >&2
      die "the server exited; correct the cause (settings are in $settings), then run this script again"
    fi
    [ $((waited += 1)) -le 300 ] || die "the server has not reported its address after 5 minutes; see 'journalctl -u muster'"
    sleep 1
  done
  journalctl --sync || true
  echo
  server_log
  # Output that goes to no terminal may be kept in a log.
  if [ -t 1 ] && server_log | grep -q 'muster admin first-login'; then
    (cd / && $program admin first-login 2>/dev/null </dev/null) | sed '/^To connect an agent/,$d'
  fi
  say "settings are in 'systemctl cat muster' and $settings; the log is in 'journalctl -u muster'"
  if uses_acme; then
    [ "$acme" != yes ] || await_certificate
  elif server_log | grep -q '^CA  '; then
    say "your browser will warn about the certificate, because it comes from this server's own CA. The connection is still encrypted."
    say "to end the warning, import the CA file into the browser, or point a DNS name at this machine, open port 80 and run:"
    say "  sh install.sh --acme --public-url https://${name:-NAME}:5050"
  fi
}

# The server runs whatever the outcome, and keeps trying.
await_certificate() {
  say "waiting for the certificate"
  waited=0
  until outcome=$(server_log | grep -E -o -m 1 '(serving|cannot get|cannot serve) the public certificate.*'); do
    [ $((waited += 1)) -le 90 ] || { outcome="there is no certificate yet"; break; }
    sleep 1
  done
  case $outcome in
    serving*)
      say "$outcome"
      [ "$acme_url" != "https://$name" ] ||
        say "the console has port 443, so a host agent on this machine cannot serve domains; MUSTER_ACME_URL sets another port"
      ;;
    *)
      say "warning: $outcome" >&2
      say "warning: the server keeps trying; 'muster doctor' shows the state. Until then, use the API URL and accept the browser's warning." >&2
      ;;
  esac
}

main() {
  umask 022
  PATH=$PATH:/usr/sbin:/sbin
  parse_options "$@"
  check_machine
  [ -z "$recovery_file" ] || acme=${acme:-no}
  [ -z "$server" ] || choose_acme
  work=$(mktemp -d)
  staged=$prefix/bin/.muster.$$
  trap 'rm -rf "$work" "$staged"' EXIT
  trap 'exit 1' HUP INT TERM
  fetch_release
  install_files
  [ -n "$server" ] || return 0
  configure_server
  if [ -n "$recovery_file" ]; then
    $program recover ${public_url:+--public-url "$public_url"} -- "$recovery_file" </dev/null
  else
    start_server
  fi
}

# Nothing runs before this line, so a truncated download does nothing.
main "$@"
