# What the tests of the packages share. They run as root in the workspace, after `make packages` and `cargo xtask demo-image`.
set -eu -o pipefail

fail() {
  echo "FAILED: $*" >&2
  exit 1
}

# Repeats a command until it succeeds, for at most five minutes.
eventually() {
  local deadline=$((SECONDS + 300))
  until "$@" >/dev/null 2>&1; do
    [ "$SECONDS" -lt "$deadline" ] || "$@" || fail "$*"
    sleep 1
  done
}

# Starts the pod `one`, which is `sleep 4242`.
run_pod() {
  eventually kubectl get serviceaccount default
  kubectl run one --image demo:1 --command -- sleep 4242
  kubectl wait pod/one --for condition=Ready --timeout 300s
}
