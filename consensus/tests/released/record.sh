#!/usr/bin/env bash
# Records what a released binary stores: `record.sh BINARY VERSION` writes VERSION.tar.gz beside this script. Needs etcdctl and jq.
#
#   log/, state/  of the only master. The state is from before the last start, so the log has entries that are not applied.
#   snapshot      of the same master
#   cluster-id
#   revision      a revision after all writes of this script
#   keys.tsv      the keys at that revision: create revision, mod revision, version, size of the value, key
set -euo pipefail
binary=$(realpath "$1")
archive=$(realpath "$(dirname "$0")")/$2.tar.gz
work=$(mktemp -d)
cluster=$work/cluster
trap '"$binary" down --purge --data-dir "$cluster" </dev/null; rm -rf "$work"' EXIT
mkdir "$work/fixture"
cd "$work/fixture"

up() { "$binary" up --detach --data-dir "$cluster" --masters 1 --nodes 1 --runtime hollow --netns none --port-base 26443; }
down() { "$binary" down --data-dir "$cluster"; }
found() { find "$cluster" "$@" -print -quit; }
etcd() {
  ETCDCTL_API=3 etcdctl --endpoints https://127.0.0.1:26744 --cacert "$(found -name ca.crt)" \
    --cert "$(found -name admin.crt)" --key "$(found -name admin.key)" "$@"
}
grant() { etcd lease grant "$1" | cut -d' ' -f2; }

up
etcd put applied first
etcd put leased value --lease "$(grant 1000000)"
down
data=$(dirname "$(found -type d -name state)")
cp -a "$data/state" .

up
etcd put applied second
etcd put expired value --lease "$(grant 2)"
while [ -n "$(etcd get expired)" ]; do sleep 0.2; done
etcd put last value
etcd get '' --prefix --write-out json > ../keys.json
"$binary" snapshot save --data-dir "$cluster" snapshot
down
cp -a "$data/log" .

jq .header.revision ../keys.json > revision
jq -r '.kvs[] | [.create_revision, .mod_revision, .version, (.value // "" | rtrimstr("=") | rtrimstr("=") | length * 3 / 4 | floor),
  (.key | @base64d)] | @tsv' ../keys.json > keys.tsv
sed -n 's/^cluster-id: //p' "$cluster/cluster.yaml" | tr -d "\"'" > cluster-id
tar --create --gzip --file "$archive" --owner 0 --group 0 --exclude reserve --exclude 'LOG*' --exclude 'OPTIONS-*' -- *
