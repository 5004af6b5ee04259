#!/usr/bin/env bash
# end-leftovers.sh PID: waits until that process has ended, and then stops everything else in this network namespace.
#
# A test that is killed at its time limit cannot stop its cluster, which would slow down all later tests.
set -eu

# Only in a namespace of isolated-network.sh.
ip link show lan >/dev/null
[ "$(ip route show default)" = "default via 192.0.2.1 dev lan " ]

tail --pid="$1" --follow /dev/null
for process in /proc/[0-9]*; do
  if [ "$process" != /proc/$$ ] && [ "$process/ns/net" -ef /proc/$$/ns/net ]; then
    kill "${process#/proc/}" || true
  fi
done
