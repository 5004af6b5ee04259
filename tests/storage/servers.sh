# NFS and iSCSI volumes against real servers on loopback. For `cargo xtask guest`, whose kernel has both clients, and no other network.
. tests/packages/common.sh
export PATH=$(dirname "$TRIREME_BIN"):$PATH TRIREME_DATA_DIR=/var/lib/trireme KUBECONFIG=/var/lib/trireme/kubeconfig
target=iqn.2026-01.test.example:disks

start_servers() {
  ip address add 192.0.2.11/32 dev lo
  mkdir -p /export /var/run/ganesha /var/lib/nfs/ganesha
  chmod 777 /export
  cat > /etc/ganesha/test.conf <<'END'
NFS_CORE_PARAM { Protocols = 4; Enable_NLM = false; Enable_RQUOTA = false; }
NFSV4 { Graceless = true; }
EXPORT { Export_Id = 1; Path = /export; Pseudo = /export; Access_Type = RW; Squash = No_Root_Squash; SecType = sys; FSAL { Name = VFS; } }
END
  ganesha.nfsd -F -f /etc/ganesha/test.conf -L /var/log/ganesha.log &
  nfs_server=$!
  eventually bash -c ': < /dev/tcp/127.0.0.1/2049'

  modprobe --all iscsi_tcp sd_mod
  systemctl start iscsid
  # Each node has a network of its own, and iscsid answers only in the machine's.
  printf '#!/bin/sh\nexec nsenter --target 1 --net %s "$@"\n' "$(command -v iscsiadm)" > /usr/local/sbin/iscsiadm
  chmod +x /usr/local/sbin/iscsiadm
  tgtd --iscsi portal=127.0.0.1:3260
  eventually tgtadm --mode target --op new --tid 1 --targetname $target
  for lun in 1 2; do
    truncate --size 32M /disk-$lun
    tgtadm --mode logicalunit --op new --tid 1 --lun $lun --backing-store /disk-$lun
  done
  tgtadm --mode account --op new --user ana --password 'a long password'
  tgtadm --mode account --op bind --tid 1 --user ana
  tgtadm --mode target --op bind --tid 1 --initiator-address ALL
}

# volume NAME ACCESS-MODE VOLUME-MODE FIELDS: a PersistentVolume and its claim.
volume() {
  local same="storageClassName: '', accessModes: [$2], volumeMode: $3"
  kubectl apply --filename - <<END
apiVersion: v1
kind: PersistentVolume
metadata: {name: $1}
spec: {$same, capacity: {storage: 32Mi}, $4}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: $1}
spec: {$same, volumeName: $1, resources: {requests: {storage: 32Mi}}}
END
}

# pod NAME NODE VOLUME [USE]: by default, the volume is at /data.
pod() {
  kubectl apply --filename - <<END
apiVersion: v1
kind: Pod
metadata: {name: $1}
spec:
  nodeName: $2
  terminationGracePeriodSeconds: 1
  securityContext: {runAsUser: 1000, fsGroup: 2000}
  volumes: [{name: data, $3}]
  containers: [{name: main, image: "demo:1", command: [sleep, "4242"], ${4:-"volumeMounts: [{name: data, mountPath: /data}]"}}]
END
}

ready() {
  kubectl wait pod "$@" --for condition=Ready --timeout 300s || { kubectl describe pod "$@"; fail "$* did not start"; }
}

# expect POD SCRIPT OUTPUT
expect() {
  local output
  output=$(kubectl exec "$1" -- sh -c "$2")
  [ "$output" = "$3" ] || fail "$1: $2 printed $output"
}

has_event() {
  kubectl get events --field-selector "involvedObject.name=$1" --output 'jsonpath={..message}' | grep --fixed-strings "$2"
}

nfs_is_shared_between_nodes() {
  volume shared ReadWriteMany Filesystem 'mountOptions: [nfsvers=4.1, noexec], nfs: {server: 192.0.2.11, path: /export}'
  pod writer node-1 'persistentVolumeClaim: {claimName: shared}'
  pod reader node-2 'nfs: {server: 192.0.2.11, path: /export, readOnly: true}'
  pod astray node-2 'nfs: {server: 192.0.2.11, path: /absent}'
  ready writer reader
  expect writer 'echo rows > /data/table; grep -c " /data nfs4 .*noexec.*vers=4.1" /proc/mounts' 1
  expect reader 'cat /data/table; touch /data/new 2>/dev/null || echo refused' $'rows\nrefused'
  eventually has_event astray 'mount.nfs failed'
  kubectl delete pod astray reader
  eventually sh -c 'kubectl get --raw /api/v1/nodes/node-1/proxy/stats/summary | grep "\"name\":\"shared\""'
}

a_dead_nfs_server_holds_up_only_its_pods() {
  pod bystander node-1 'emptyDir: {}'
  ready bystander
  kill -STOP "$nfs_server"
  pod stuck node-1 'persistentVolumeClaim: {claimName: shared}' 'volumeMounts: [{name: data, mountPath: /data, subPath: part}]'
  for _ in 1 2 3 4 5 6; do
    kubectl get --raw /api/v1/nodes/node-1/proxy/stats/summary --request-timeout 60s > /dev/null
    sleep 2
  done
  kubectl delete pod bystander --timeout 120s
  trireme kill node-1
  trireme start node-1
  pod later node-1 'emptyDir: {}'
  ready later
  kubectl delete pod later --timeout 120s
  kill -CONT "$nfs_server"
  ready stuck
  kubectl delete pod stuck writer
  [ "$(cat /export/table)" = rows ] || fail 'the data on the NFS server are gone'
}

an_iscsi_disk_moves_between_nodes() {
  local source="targetPortal: 127.0.0.1, iqn: '$target', chapAuthSession: true"
  kubectl create secret generic chap --from-literal node.session.auth.username=ana --from-literal 'node.session.auth.password=a long password'
  kubectl create secret generic wrong --from-literal node.session.auth.username=ana --from-literal node.session.auth.password=guessed
  pod guesser node-1 "iscsi: {$source, lun: 1, secretRef: {name: wrong}}"
  eventually has_event guesser 'authorization failure'
  ! has_event guesser guessed || fail 'an event has the password'
  kubectl delete pod guesser

  source+=', secretRef: {name: chap, namespace: default}, initiatorName: "iqn.2026-01.test.example:node"'
  volume files ReadWriteOnce Filesystem "iscsi: {$source, lun: 1}"
  volume raw ReadWriteOnce Block "iscsi: {$source, lun: 2}"
  pod first node-1 'persistentVolumeClaim: {claimName: files}'
  pod raw node-1 'persistentVolumeClaim: {claimName: raw}' 'volumeDevices: [{name: data, devicePath: /dev/disk}]'
  ready first raw
  expect raw 'echo raw > /dev/disk; head -c 3 /dev/disk' raw
  kubectl delete pod raw
  [ "$(head -c 3 /disk-2)" = raw ] || fail 'the raw disk was not written'
  expect first 'echo rows > /data/table; stat -c %g /data/table' 2000
  pod second node-2 'persistentVolumeClaim: {claimName: files}'
  eventually has_event second 'Multi-Attach error'
  kubectl delete pod first
  ready second
  expect second 'cat /data/table' rows
  kubectl delete pod second
  ! iscsiadm --mode session || fail 'a session is left'
}

start_servers
# The guest's kernel has no nftables, and so no Services.
trireme up --detach --runtime embedded --masters 1 --nodes 2 --disable services,load-balancers,network-policies,gateway --node-grace-seconds 300
trap 'kill -CONT "$nfs_server"; trireme down' EXIT
trireme image load bin/demo.tar
eventually kubectl get serviceaccount default
nfs_is_shared_between_nodes
a_dead_nfs_server_holds_up_only_its_pods
an_iscsi_disk_moves_between_nodes
! grep -E 'kubernetes.io[~/](nfs|iscsi)' /proc/mounts || fail 'mounts are left'
echo 'NFS and iSCSI work.'
