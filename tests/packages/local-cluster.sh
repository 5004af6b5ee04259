# The three packages of this machine's processor have the same binary, and `trireme up` runs pods with it where no checkout is.
# For `unshare --mount --net`.
. tests/packages/common.sh
checkout=$PWD processor=$(dpkg --print-architecture)
folder=$(mktemp --directory)
trap 'rm -rf --one-file-system "$folder"' EXIT
cd "$folder"

mkdir tarball
tar --extract --directory tarball --file "$checkout"/bin/packages/trireme-*-linux-"$processor".tar.gz
dpkg-deb --extract "$checkout"/bin/packages/trireme_*_"$processor".deb deb
# The .rpm needs no other libraries than glibc's and libgcc, in versions that RHEL 9 has.
rpm=$(echo "$checkout"/bin/packages/trireme-*."$(uname --machine)".rpm)
rpm --query --requires --package "$rpm" > requires
grep --quiet '^libc.so.6' requires || fail 'the .rpm does not name its libraries'
! grep -E 'libstdc|GLIBC_2\.(3[5-9]|[4-9][0-9])' requires || fail 'RHEL 9 cannot install the .rpm'
rpm --root "$folder/rpm" --install --nodeps "$rpm"
cmp tarball/bin/trireme deb/usr/bin/trireme
cmp tarball/bin/trireme rpm/usr/bin/trireme
for prefix in tarball deb/usr rpm/usr; do
  gzip --test "$prefix/share/man/man1/trireme-init.1.gz"
  bash -n "$prefix/share/bash-completion/completions/trireme"
done

cp "$checkout/bin/demo.tar" .
mount --types tmpfs hidden "$checkout"
ip link set lo up
export PATH=$folder/tarball/bin:$PATH TRIREME_DATA_DIR=$folder/cluster KUBECONFIG=$folder/cluster/kubeconfig
trap 'trireme down; rm -rf --one-file-system "$folder"' EXIT
trireme up --detach --runtime embedded
trireme image load demo.tar
run_pod
[ "$(kubectl exec one -- cat /etc/index.html)" = 'Hello from Trireme.' ] || fail 'the pod does not run the image'
