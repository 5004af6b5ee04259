# The first process of a machine in the lab. $DISK outlives the machine.
set -e
exec 2>&1
hostname "$NAME"
for directory in etc usr/local/bin; do
  mkdir -p "$DISK/$directory" "$DISK/work/$directory"
  mount -t overlay overlay -o "lowerdir=/$directory,upperdir=$DISK/$directory,workdir=$DISK/work/$directory" "/$directory"
done
for directory in var/lib var/log; do
  mkdir -p "$DISK/$directory"
  mount --bind "$DISK/$directory" "/$directory"
done
mount -t tmpfs tmpfs /run
ip link set lo up

if [ "$INIT" != systemd ]; then
  echo booted
  # This reaps the orphans.
  while :; do sleep 3600 & wait; done
fi

# systemd sees none of the host's units, because those would change the host's kernel and clean its /tmp.
mkdir -p "$DISK/units" /run/lab/units/multi-user.target.wants /run/lab/generators
mount --bind "$DISK/units" /etc/systemd/system
for target in sysinit basic multi-user network-online shutdown umount local-fs; do
  printf '[Unit]\nDescription=%s\n' $target > /run/lab/units/$target.target
done
printf '[Unit]\nDefaultDependencies=no\n[Service]\nExecStart=/lib/systemd/systemd-journald\nType=notify\nStandardOutput=null\n' \
  > /run/lab/units/systemd-journald.service
cp /lib/systemd/system/systemd-journald.socket /run/lab/units
ln -s ../systemd-journald.socket /run/lab/units/multi-user.target.wants
echo "$NAME" > /etc/hostname
mkdir -p /var/log/journal /run/systemd/journal /run/systemd/journald.conf.d
printf '[Journal]\nReadKMsg=no\nAudit=no\n' > /run/systemd/journald.conf.d/lab.conf
touch /run/systemd/journal/flushed

# It also gets cgroups of its own, and takes them for the roots.
cgroups=$(cat /proc/self/cgroup)
for line in $cgroups; do
  controllers=$(echo "$line" | cut -d: -f2)
  if [ -n "$controllers" ]; then
    parent=$(findmnt --first-only -rno TARGET -t cgroup -O "$controllers")$(echo "$line" | cut -d: -f3)
  else
    parent=$(findmnt --first-only -rno TARGET -t cgroup2) || continue
  fi
  own=$parent/trireme-lab-$NAME
  mkdir -p "$own"
  if [ "$controllers" = cpuset ]; then
    cat "$parent/cpuset.cpus" > "$own/cpuset.cpus"
    cat "$parent/cpuset.mems" > "$own/cpuset.mems"
  fi
  echo $$ > "$own/cgroup.procs"
done
exec unshare --cgroup sh -ec '
  findmnt -rno FSTYPE,FS-OPTIONS,TARGET -t cgroup,cgroup2 > /run/lab/cgroups
  umount --recursive --lazy /sys/fs/cgroup
  grep -q " /sys/fs/cgroup$" /run/lab/cgroups || mount -t tmpfs tmpfs /sys/fs/cgroup
  sort -u /run/lab/cgroups | while read -r type options target; do
    mkdir -p "$target"
    mount -t "$type" -o "$options" cgroup "$target"
  done
  echo booted
  exec env -i container=lab SYSTEMD_UNIT_PATH=/etc/systemd/system:/run/systemd/system:/run/lab/units \
    SYSTEMD_GENERATOR_PATH=/run/lab/generators /lib/systemd/systemd --unit=multi-user.target --log-target=journal --show-status=no'
