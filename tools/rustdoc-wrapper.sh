#!/usr/bin/env bash
# For `make check-docs`: runs rustdoc for its warnings, and throws the pages away. In a shared folder, each crate would wait for the
# others, and then rewrite the search index of all.
set -eu
pages=$(mktemp -d)
trap 'rm -rf "$pages"' EXIT
arguments=()
previous=
for argument in "$@"; do
  if [ "$previous" = -o ]; then arguments+=("$pages"); else arguments+=("$argument"); fi
  previous=$argument
done
rustdoc "${arguments[@]}"
