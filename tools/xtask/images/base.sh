# What every image has: busybox for the commands that no package brings, and a user with a folder.
for command in $(usr/bin/busybox --list); do
  [ -e "usr/bin/$command" ] || [ -L "usr/bin/$command" ] || ln -s busybox "usr/bin/$command"
done
rm -rf usr/share/{doc,info,locale,man}
mkdir -p etc usr/local/bin
install -d -m 1777 tmp data
printf '%s\n' root:x:0:0::/:/bin/sh app:x:999:999::/data:/bin/sh > etc/passwd
printf '%s\n' root:x:0: app:x:999: > etc/group
