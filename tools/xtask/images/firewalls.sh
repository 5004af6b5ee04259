# ufw and firewalld, with what the packages' own scripts would set up.
mkdir -p dev proc run/dbus run/lock var/log
for program in {iptables,ip6tables,ebtables}{,-restore,-save}; do
  ln -sf xtables-nft-multi "usr/sbin/$program"
done
cp usr/share/ufw/iptables/*.rules usr/share/ufw/ufw.conf etc/ufw/
# ufw would also change the kernel's parameters.
sed -i 's/^IPT_SYSCTL=.*/IPT_SYSCTL=/' etc/default/ufw

echo messagebus:x:100:100::/:/bin/false >> etc/passwd
echo messagebus:x:100: >> etc/group
echo 0123456789abcdef0123456789abcdef > etc/machine-id
ln -sfn ../run var/run
# Without polkit, firewalld obeys root.
rm -f usr/share/dbus-1/system{-services,.d}/org.freedesktop.PolicyKit1.*
