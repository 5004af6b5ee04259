# The life of a machine with the .deb: init, a pod, a reboot with an address that comes late, upgrade and reset.
# For `cargo xtask guest`, which runs it again after the reboot.
. tests/packages/common.sh
export KUBECONFIG=/etc/trireme/admin.kubeconfig

connect() {
  ip link add lan type veth peer name switch
  ip link set switch up
  ip link set lan up
  ip address add 192.0.2.11/24 dev lan
  ip route add default via 192.0.2.1
}

container() {
  kubectl get pod one --output 'jsonpath={.status.containerStatuses[0].containerID}'
}

has_started() {
  [ "$(systemctl show --value --property ExecMainPID "$1")" != 0 ]
}

before_the_reboot() {
  connect
  # The guest's kernel has no nftables, and so no Services.
  dpkg --ignore-depends=nftables --install bin/packages/trireme_*_amd64.deb
  trireme init --zone a --set disable=services,load-balancers
  trireme image load bin/demo.tar
  run_pod
  # The guest boots into a target of its own. Its console is ours.
  systemctl mask getty.target
  systemctl add-wants command.target multi-user.target
  sync
  kubectl create configmap written-last
  exit 75
}

after_the_reboot() {
  eventually has_started trireme-master
  eventually has_started trireme-node
  sleep 10
  echo 'The address comes now.'
  connect
  eventually kubectl get configmap written-last
  eventually kubectl exec one -- true
  eventually sh -c 'kubectl get pod one --output "jsonpath={..containerStatuses[0].restartCount} {..ready}" | grep "^1 true"'

  local running
  running=$(container)
  echo 'a later version' >> /usr/bin/trireme
  trireme upgrade /usr/bin/trireme
  for unit in trireme-master trireme-node; do
    cmp /usr/bin/trireme "/proc/$(systemctl show --value --property MainPID "$unit")/exe"
  done
  kubectl exec one -- true
  [ "$(container)" = "$running" ] || fail 'the upgrade restarted the container'

  trireme reset --yes
  dpkg --purge trireme
  ! pgrep --list-full --full '^[^ ]*trireme|^sleep 4242' || fail 'processes are left'
  compgen -G '/var/lib/trireme-snapshots/*.snapshot' || fail 'the last master has saved no final snapshot'
  rm -r /var/lib/trireme-snapshots
  ! find /etc /usr /var/lib -xdev -name '*trireme*' | grep . || fail 'files are left'
}

if [ -e /etc/trireme ]; then after_the_reboot; else before_the_reboot; fi
