#!/bin/bash
# Starts the User-Mode Linux kernel $UML_KERNEL with the given parameters. The kernel reboots by executing its argv[0],
# which is this script, so the disks and sockets of the previous boot are closed here. Descriptors 0 to 3 are its consoles.
for path in /proc/$$/fd/*; do
  fd=${path##*/}
  if ((fd > 3 && fd != 255)); then exec {fd}>&-; fi
done
# The leader of a process group cannot call setsid(), so the kernel stays in its caller's scheduling group.
exec perl -e 'setpgrp; exec { $ENV{UML_KERNEL} } @ARGV or die "$ENV{UML_KERNEL}: $!\n"' -- "$0" "$@"
