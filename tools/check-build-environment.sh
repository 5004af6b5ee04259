#!/usr/bin/env bash
# Stops a build that cannot succeed before it has compiled anything, and names the remedy. The Makefile runs this first.
set -eu

fail() {
  echo "$1" >&2
  exit 1
}

for path in "$PWD" "${CARGO_TARGET_DIR:-}"; do
  [[ $path != *[[:space:]]* ]] || fail "make cannot build in \"$path\", because the path has a space. Move or rename the directory."
done

[ -z "${CARGO_BUILD_TARGET:-}" ] || fail "CARGO_BUILD_TARGET is set. Unset it; \`make packages\` builds for other architectures."

needed=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)
if ! found=$(cargo --version 2>/dev/null); then
  if [ -n "${SUDO_USER:-}" ]; then
    fail "cargo does not run under sudo. Run \`make packages-up build\` as $SUDO_USER, then \`sudo bin/trireme up --detach\`."
  fi
  fail "cargo is missing. Install Rust $needed or newer from https://rustup.rs, and open a new shell."
fi
read -r _ version _ <<<"$found"
if ! printf '%s\n' "$needed" "$version" | sort --version-sort --check=quiet; then
  fail "Trireme needs Rust $needed or newer, but this is $version. Run \`rustup update\`, or install Rust from https://rustup.rs."
fi
