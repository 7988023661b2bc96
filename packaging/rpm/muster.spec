# tools/dist defines muster_version and tree, the directory with the files to package.
Name: muster
Version: %{muster_version}
Release: 1
Summary: Control plane for OpAMP agents and Docker hosts
License: Apache-2.0
AutoReqProv: no
Requires(pre): /usr/sbin/useradd
Recommends: ca-certificates
Suggests: git-core

# Package the binaries as they are: no stripping, debug package or build ID links.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none

%description
One static binary with the server, the web console, the CLI and the host agent.

%install
cp -a "%{tree}/." "%{buildroot}"

%pre
getent passwd muster >/dev/null || useradd --system --user-group --home-dir /var/lib/muster --shell /usr/sbin/nologin muster

%post
[ "$1" != 1 ] || echo "To run a server, set MUSTER_PUBLIC_URL in /etc/default/muster, then run: systemctl enable --now muster"

%preun
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then
  systemctl disable --quiet --now muster.service || true
fi

%postun
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || true
fi

%posttrans
# This runs after an upgrade has removed the previous version's files.
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload && systemctl try-restart muster.service || true
fi

%files
%defattr(-,root,root,-)
%config(noreplace) /etc/default/muster
/usr/bin/muster
/usr/lib/muster
/usr/lib/systemd/system/muster.service
/usr/share/bash-completion/completions/muster
/usr/share/fish/vendor_completions.d/muster.fish
/usr/share/zsh/site-functions/_muster
%dir /usr/share/doc/muster
%license /usr/share/doc/muster/LICENSE
%license /usr/share/doc/muster/NOTICE
%doc /usr/share/doc/muster/README.md
%doc /usr/share/man/man1/muster.1.gz
