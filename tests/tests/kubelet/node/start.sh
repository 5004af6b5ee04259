# Starts the registries and a node: `kubelet`, `embedded` or `cri`. This is the first process of new namespaces, and runs in the
# node's folder. node.rs sets the variables.
set -eu
kind=$1
settings=$(dirname "$0")
export FOLDER=$PWD

# Copies a file of settings, with the values of variables in place of their names.
fill() { sed "s|\$FOLDER|$FOLDER|g; s|\$NODE|$NODE|g; s|\$MASTER|$MASTER|g; s|\$ADDRESS|$ADDRESS|g" "$settings/$1" > "${2:-$1}"; }

# Shows this node another content of a file.
cover() { local copy; copy=$(mktemp -p .); chmod 644 "$copy"; printf "$2" > "$copy"; mount --bind "$copy" "$1"; }

prepare_machine() {
  # Root of a user namespace must be able to reach its root folder.
  chmod o+x ..
  hostname machine
  cover /etc/resolv.conf 'nameserver 192.0.2.53\nsearch corp.test\noptions timeout:1\n'
  cover /etc/hosts '127.0.0.1 localhost\n192.0.2.2 machine\n'
  for folder in /var/lib /var/log /run/containerd /run/netns; do
    mkdir -p $folder
    mount -t tmpfs -o mode=755 node $folder
  done
  [ ! -d /sys/module/apparmor ] || mount -t securityfs securityfs /sys/kernel/security
  # A user namespace can mount /proc only if one is mounted without covered files.
  mkdir /var/lib/proc
  mount -t proc proc /var/lib/proc
  mount --make-rshared /
  mkdir -p data/seccomp
  cp -r "$settings/../tools/flex" data/volume-plugins
  cp -r "$settings/../tools/sbin" sbin
  mount -t overlay -o "lowerdir=$FOLDER/sbin:/sbin" sbin /sbin
  "$BINARY" pki node "$NODE" --authority-dir "$AUTHORITY" --address "$ADDRESS"
}

start_registries() {
  fill registry.yaml
  REGISTRY_HTTP_ADDR=127.0.0.1:5000 docker-registry serve registry.yaml > registry.log 2>&1 &
  echo 'user:$2b$04$U1zAdggkBc/lAJ.tjEF.KeWzU97zSFYqH9MZpS8A4h9IoodEcHMG2' > users
  REGISTRY_HTTP_ADDR=127.0.0.1:5001 REGISTRY_AUTH=htpasswd REGISTRY_AUTH_HTPASSWD_REALM=test REGISTRY_AUTH_HTPASSWD_PATH=users \
    docker-registry serve registry.yaml > private-registry.log 2>&1 &
  for port in 5000 5001; do
    until curl --silent --noproxy '*' --output /dev/null 127.0.0.1:$port; do sleep 0.1; done
  done
}

start_containerd() {
  mkdir cni containerd
  fill network.conflist cni/network.conflist
  # The portmap plug-in fails when the first two pods with host ports both find that its chains are missing.
  for chain in SETMARK MASQ DNAT; do iptables --table nat --new-chain "CNI-HOSTPORT-$chain"; done
  fill containerd.toml
  PATH=$PEER:$PATH containerd --config containerd.toml > containerd.log 2>&1 &
  until grep -q 'containerd successfully booted' containerd.log; do sleep 0.1; done
}

run_kubelet() {
  # The kubelet would change these settings of the whole machine.
  cover /proc/sys/vm/overcommit_memory 1
  cover /proc/sys/vm/panic_on_oom 0
  cover /proc/sys/kernel/panic 10
  cover /proc/sys/kernel/panic_on_oops 1
  cover /proc/sys/kernel/keys/root_maxkeys 1000000
  cover /proc/sys/kernel/keys/root_maxbytes 25000000
  # It needs a clock speed, which user-mode Linux does not report.
  if grep -q 'User Mode Linux' /proc/cpuinfo; then cover /proc/cpuinfo 'processor\t: 0\ncpu MHz\t\t: 1000.000\n'; fi
  if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
    sed 's/\w\+/+&/g' /sys/fs/cgroup/cgroup.controllers > /sys/fs/cgroup/cgroup.subtree_control
    mkdir "/sys/fs/cgroup/$NODE"
  else
    for hierarchy in /sys/fs/cgroup/*/; do mkdir -p "$hierarchy$NODE"; done
  fi
  ln -s "$AUTHORITY/$NODE" pki
  fill kubelet.yaml
  fill kubeconfig.yaml
  "$PEER/kubelet" --config kubelet.yaml --kubeconfig kubeconfig.yaml --root-dir "$FOLDER/data" --hostname-override "$NODE" \
    --node-ip "$ADDRESS" --node-labels topology.kubernetes.io/zone=zone-a,topology.kubernetes.io/region=north
}

run_agent() {
  ln -s "$AUTHORITY/$NODE" pki
  mkdir -p data/agent/pods
  ln -s ../../seccomp data/agent/pods/seccomp
  fill agent.yaml
  local without=()
  nft add table inet probe && nft delete table inet probe || without=(--disable services,load-balancers)
  "$BINARY" node --config agent.yaml --runtime "$kind" "${without[@]}"
}

prepare_machine
start_registries
[ "$kind" = embedded ] || start_containerd
if [ "$kind" = kubelet ]; then run_kubelet; else run_agent; fi
