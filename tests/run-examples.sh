#!/usr/bin/env bash
# run-examples.sh [PAGE...]: runs the commands of the manual, as a reader would paste them. For tests/isolated-network.sh, as root.
#
# Without arguments, it runs every page that has the comment in $MARK. Each page gets a new local cluster with the image demo:1, and an
# empty working directory. Its `sh` blocks run in one shell, which stops at the first failure. A block is left out if the line before
# it is a comment such as `<!-- not run: needs a GPU -->`.
set -uo pipefail

MARK='<!-- make test-docs runs the examples on this page. -->'
PAGE_TIMEOUT_SECONDS=300
checkout=$PWD

commands_of() {
  awk '
    /^ *```/ && is_inside { is_inside = 0; is_run = 0; next }
    /^ *```/ { is_inside = 1; is_run = /```sh$/ && previous !~ /<!-- not run: .+ -->/; indent = index($0, "`"); next }
    is_run { print substr($0, indent) }
    NF { previous = $0 }
  ' "$1"
}

run_page() (
  directory=$(mktemp --directory)
  export PATH=$checkout/bin:$PATH TRIREME_DATA_DIR=$directory/cluster KUBECONFIG=$directory/cluster/kubeconfig
  trap 'trireme down --purge --yes >/dev/null; rm -rf --one-file-system "$directory"' EXIT
  # The reader's cluster is in the default directory.
  commands_of "$1" | sed "s,/var/lib/trireme/,$TRIREME_DATA_DIR/,g" >"$directory/commands"
  [ -s "$directory/commands" ] || { echo "$1 has no commands to run"; exit 1; }
  trireme up --detach && trireme image load "$checkout/bin/demo.tar" || exit 1
  mkdir "$directory/work" && cd "$directory/work" && ln --symbolic "$checkout"/{bin,docs,examples} . || exit 1
  make() { command make --directory "$checkout" "$@"; }
  cargo() { (cd "$checkout" && command cargo "$@"); }
  export checkout
  export -f make cargo
  timeout "$PAGE_TIMEOUT_SECONDS" bash -ex "$directory/commands" </dev/null
)

pages=("$@")
[ $# -gt 0 ] || mapfile -t pages < <(grep --recursive --files-with-matches --line-regexp --fixed-strings "$MARK" README.md docs | sort)
[ ${#pages[@]} -gt 0 ] || { echo "No page has the comment $MARK"; exit 1; }

failed=()
for page in "${pages[@]}"; do
  echo "=== $page"
  run_page "$page" || failed+=("$page")
done
echo "The examples of $((${#pages[@]} - ${#failed[@]})) of ${#pages[@]} pages ran."
[ ${#failed[@]} = 0 ] || { printf 'FAILED: %s\n' "${failed[@]}"; exit 1; }
