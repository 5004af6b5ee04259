#!/usr/bin/env bash
# isolated-network.sh COMMAND...   runs a command in new network and mount namespaces, so that cluster tests can run side by side.
# isolated-network.sh              sets up the new namespaces that the caller has entered.
#
# The default gateway does not exist, so nothing that a test sends leaves the machine. When the command or the caller ends, everything
# else in the new network is stopped. Without root, the command runs as it is.
set -eu

if [ $# -gt 0 ]; then
  [ "$EUID" = 0 ] || exec "$@"
  exec unshare --net --mount bash -ec '"$0"; exec "$@"' "$0" "$@"
fi

if [ -n "$(ip link show up)" ]; then
  echo "This network is in use. Name a command, which then runs in a new one." >&2
  exit 2
fi

mount --make-rprivate /

# /sys shows the new network, but keeps the machine's cgroups.
cgroups=$(mktemp -d)
mount --rbind /sys/fs/cgroup "$cgroups"
mount -t sysfs sysfs /sys
mount --rbind "$cgroups" /sys/fs/cgroup
umount -l "$cgroups"
rmdir "$cgroups"
# The new /sys hides this mount, but perf still finds it in the list of mounts.
if grep -q " /sys/kernel/tracing tracefs " /proc/mounts; then mount -t tracefs tracefs /sys/kernel/tracing; fi

# Clusters give their nodes' network namespaces the same names.
mkdir -p /run/netns
mount -t tmpfs tmpfs /run/netns

# The gateway has a MAC address, so that packets to it are sent.
ip -batch - <<END
link set lo up
link add lan type bridge
addr add 192.0.2.2/24 dev lan
link set lan up
neigh add 192.0.2.1 lladdr 02:00:00:00:00:01 dev lan
route add default via 192.0.2.1
END

setsid --fork "${0%/*}/end-leftovers.sh" "$PPID" <&- &>/dev/null
