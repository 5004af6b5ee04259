# Self-fencing with the kernel's software watchdog, which only logs the reset. For `cargo xtask guest`.
. tests/packages/common.sh
export PATH=$(dirname "$TRIREME_BIN"):$PATH TRIREME_DATA_DIR=/var/lib/trireme KUBECONFIG=/var/lib/trireme/kubeconfig
# Three times the watchdog's timeout.
quiet_seconds=15

has_reset() {
  dmesg | grep 'softdog: Triggered'
}

self_fencing_annotation() {
  kubectl get node node-1 --output 'jsonpath={.metadata.annotations.trireme\.io/self-fencing}'
}

# The agent has opened the watchdog, and has found its pods.
wait_for_agent() {
  eventually sh -c "ls -l /proc/[0-9]*/fd 2>/dev/null | grep /dev/watchdog"
  eventually kubectl get --raw /api/v1/nodes/node-1/proxy/pods
  sleep 5
  self_fencing_annotation | grep --quiet '"stopsWithinSeconds":45' || fail "the annotation is $(self_fencing_annotation)"
  dmesg --clear
}

expect_no_reset() {
  sleep $quiet_seconds
  ! has_reset || fail "the machine was reset $1"
}

expect_reset() {
  sleep $quiet_seconds
  has_reset > /dev/null || fail "the machine was not reset $1"
}

# This kernel would by default keep a watchdog on for ever.
modprobe softdog soft_noboot=1 nowayout=0
# /dev/watchdog belongs to a driver of user-mode Linux.
TRIREME_SELF_FENCING=$(echo /dev/watchdog?) trireme up --detach --runtime hollow --netns none --masters 1 --nodes 1 --node-grace-seconds 300
trap 'trireme down' EXIT
wait_for_agent
trireme kill node-1
expect_no_reset 'after the crash of an agent that had no stateful pod'

trireme start node-1
kubectl apply --filename - <<'END'
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec: {containers: [{name: main, image: "db:1"}]}
END
eventually kubectl wait pod/db-0 --for condition=Ready
wait_for_agent
expect_no_reset 'while the agent was running'

trireme stop node-1
[ -z "$(self_fencing_annotation)" ] || fail 'an agent that was stopped still promises to fence itself'
expect_no_reset 'after the agent was stopped'

trireme start node-1
wait_for_agent
first_pod=$(kubectl get pod db-0 --output 'jsonpath={.metadata.uid}')
pkill -PWR --full 'trireme node --name node-1'
eventually sh -c "kubectl get pod db-0 --output 'jsonpath={.metadata.uid}' | grep -v $first_pod"
expect_no_reset 'while it was shutting down'

trireme start node-1
eventually kubectl wait pod/db-0 --for condition=Ready
wait_for_agent
trireme pause node-1
expect_reset 'while the agent was frozen'
trireme resume node-1

wait_for_agent
trireme kill node-1
expect_reset 'after the crash of an agent that had a stateful pod'
echo 'The watchdog works.'
