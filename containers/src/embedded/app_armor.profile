# What a container may do if its pod names no other profile. It limits the same things as the defaults of the CRI runtimes.
profile trireme-default flags=(attach_disconnected, mediate_deleted) {
  capability,
  file,
  network,
  unix,
  umount,
  deny mount,

  # The machine's programs may reach into a container. A container reaches only other containers.
  signal (receive),
  signal (send) peer=trireme-default,
  ptrace (readby, tracedby),
  ptrace (read, trace) peer=trireme-default,

  # The kernel's settings stay as they are, except those of the pod's shared memory.
  deny /proc/* w,
  deny /proc/{acpi,asound,bus,driver,fs,irq,scsi}/** w,
  deny /proc/sys/[^k]** w,
  deny /proc/sys/kernel/{[^s],s[^h],sh[^m]}** w,
  deny /sys/{[^f],f[^s],fs/[^c],fs/c[^g]}** wklx,

  # The machine's memory and firmware stay secret.
  deny /proc/{kcore,sysrq-trigger} rwklx,
  deny /sys/{devices/virtual/powercap,firmware,kernel/security}/** rwklx,
}
