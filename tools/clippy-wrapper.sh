#!/usr/bin/env bash
# As RUSTC_WORKSPACE_WRAPPER: lints each crate of the workspace while it is compiled, so that CI analyses it only once.
exec clippy-driver "$@" --deny warnings
