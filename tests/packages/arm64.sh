# The binary of the arm64 .deb serves the API under qemu, with the libraries of Debian, and keeps an object when it is killed.
# For `unshare --net`.
. tests/packages/common.sh
folder=$(mktemp --directory)
trap 'jobs -p | xargs --no-run-if-empty kill -KILL; rm -rf "$folder"' EXIT
dpkg-deb --extract bin/packages/trireme_*_arm64.deb "$folder"
cd "$folder"
ip link set lo up
trireme=(qemu-aarch64 -L /usr/aarch64-linux-gnu usr/bin/trireme)
export KUBECONFIG=$folder/kubeconfig

start_master() {
  "${trireme[@]}" master --name m1 --zone a --data-dir data --pki-dir pki/m1 --cluster-id arm --initial-members m1=127.0.0.1:2380 \
    --advertise-api 127.0.0.1:6443 &
  eventually kubectl get --raw /readyz
}

"${trireme[@]}" pki master m1 --authority-dir pki --cluster-id arm --address 127.0.0.1
"${trireme[@]}" pki admin --authority-dir pki --server https://127.0.0.1:6443 --output "$KUBECONFIG"
start_master
kubectl get --raw /version | grep linux/arm64 || fail 'it names another platform'
eventually kubectl get serviceaccount default
kubectl create deployment web --image demo:1 --replicas 3
eventually sh -c '[ "$(kubectl get pods --output name | wc --lines)" = 3 ]'
pods=$(kubectl get pods --output name)
kill -KILL $!
wait $! || true
start_master
[ "$(kubectl get pods --output name)" = "$pods" ] || fail 'the pods are not those from before the kill'
