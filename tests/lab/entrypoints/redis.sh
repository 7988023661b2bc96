# shellcheck shell=sh
# Redis and Valkey. The official builds have protected mode off, and only the server's user can read their files.

drop_root . "$@"
umask 077
exec "$@" --protected-mode no
