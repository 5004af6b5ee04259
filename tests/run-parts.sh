#!/usr/bin/env bash
# run-parts.sh DIRECTORY TARGET...: makes each target, goes on after a failure, and ends with a table of results and times.
# The output of each target is also saved in DIRECTORY. Fails if any target has failed.
set -uo pipefail

logs=$1
shift
mkdir -p "$logs"
rows=()
failures=0
is_interrupted=false
trap 'is_interrupted=true' INT TERM

for part in "$@"; do
  started=$SECONDS
  if $is_interrupted; then
    result="not run"
  elif echo "=== $part" && "${MAKE:-make}" --no-print-directory "$part" 2>&1 | tee "$logs/$part.log"; then
    result=passed
  else
    result=FAILED
  fi
  [ "$result" = passed ] || failures=$((failures + 1))
  seconds=$((SECONDS - started))
  rows+=("$(printf '%-16s %-8s %3d min %02d s' "$part" "$result" $((seconds / 60)) $((seconds % 60)))")
done

printf '\n%-16s %-8s %12s\n' part result time
printf '%s\n' "${rows[@]}"
echo "$(($# - failures)) of $# parts passed in $((SECONDS / 60)) min. Their output is in $logs."
[ "$failures" = 0 ]
