# The guest's kernel, and its disk with Debian 12.
packages=(apparmor busybox-static ca-certificates containernetworking-plugins crun curl dbus docker-registry iproute2 kmod
  kubernetes-client openssl procps python3 runc systemd systemd-sysv udev user-mode-linux
  e2fsprogs nfs-common nfs-ganesha nfs-ganesha-vfs netbase open-iscsi tgt)
mmdebstrap --quiet --variant=minbase --include="${packages[*]}" bookworm root
mv root/usr/bin/linux.uml linux
mkdir -p root/lib/modules
mv root/usr/lib/uml/modules/* root/lib/modules/
chroot root depmod "$(ls root/lib/modules)"
printf '%s\n' overlay veth bridge tun loop vxlan > root/etc/modules-load.d/pods.conf
echo guest > root/etc/hostname
echo '127.0.0.1 localhost guest' > root/etc/hosts
: > root/etc/resolv.conf

# The kernel's command line names a folder of the host, which has the script `command`.
cat > root/etc/systemd/system/command.service <<'END'
[Unit]
After=basic.target dbus.service apparmor.service
SuccessAction=poweroff-immediate
FailureAction=poweroff-immediate

[Service]
Type=oneshot
Environment=HOME=/root
LimitNOFILE=1048576
TasksMax=infinity
OOMPolicy=continue
ExecStartPre=mkswap --quiet /dev/ubdb
ExecStartPre=swapon /dev/ubdb
ExecStartPre=sh -c 'mkdir -p /exchange && busybox mount -t hostfs -o "$(sed "s/.*exchange=//; s/ .*//" /proc/cmdline)" host /exchange'
ExecStart=sh -c 'sh /exchange/command 2>&1; echo $? > /exchange/exit-code; sync /exchange/exit-code; sleep 1'
StandardOutput=tty
TTYPath=/dev/console
END
cat > root/etc/systemd/system/command.target <<'END'
[Unit]
Requires=basic.target dbus.service command.service
END
ln -sf command.target root/etc/systemd/system/default.target
mke2fs -q -t ext4 -d root disk.img 16G
rm -rf root
