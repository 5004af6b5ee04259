# The binary is finished, and may be for another processor: rpmbuild must not strip it.
%global __os_install_post %{nil}
%global _build_id_links none
%global _binary_payload w6.xzdio

Name: trireme
Version: %{trireme_version}
Release: 1
Summary: Highly available, multi-zone, Kubernetes-compatible cluster
License: Apache-2.0
Requires: ca-certificates, iproute, nftables, util-linux
Recommends: xfsprogs
Suggests: wireguard-tools

%description
Installing the package starts nothing. "trireme init" and "trireme join" set a
machine up, and "trireme upgrade /usr/bin/trireme" takes a new version to the
whole cluster.

%install
cp -a '%{trireme_files}/.' '%{buildroot}'

%files
/usr/bin/trireme
/usr/share/bash-completion/completions/trireme
/usr/share/fish/vendor_completions.d/trireme.fish
/usr/share/zsh/site-functions/_trireme
%doc /usr/share/man/man1/*
%license /usr/share/doc/trireme
