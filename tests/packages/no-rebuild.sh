# A build that is already done compiles nothing. The arguments are those of `cargo xtask portable`.
. tests/packages/common.sh

output=$(cargo xtask portable "$@" --verbose --color never 2>&1) || fail "$output"
if grep --extended-regexp '^ *(Dirty|Compiling) ' <<<"$output" >&2; then
  fail "the build for $1 compiled crates again, though no source has changed"
fi
echo "The build for $1 is up to date."
