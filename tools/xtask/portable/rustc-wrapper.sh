#!/bin/sh
# conda-forge's newest Rust for arm64 is 1.94, and `gotatun` uses two features that became stable in 1.95.
# Delete this, and `--ignore-rust-version`, when there is a newer one.
if [ "${CARGO_CRATE_NAME-}" = gotatun ]; then
  RUSTC_BOOTSTRAP=gotatun exec "$@" '-Zcrate-attr=feature(cfg_select,cold_path)'
fi
exec "$@"
