# Makes `disk` a link to an empty block device, which goes away after this script.
set -eu
truncate --size 16M disk-file
device=$(losetup --find --show disk-file)
exec 3< "$device"
losetup --detach "$device"
ln -s "$device" disk
exec sleep infinity
