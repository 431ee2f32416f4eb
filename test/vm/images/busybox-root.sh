# Sourced at the end of a recipe: makes $image of the root file system in $dir, whose init is busybox and runs agent.sh.
cat >"$dir/etc/inittab" <<'TAB'
::sysinit:/etc/start
::once:/run/vm/agent.sh
TAB
cat >"$dir/etc/start" <<'START'
#!/bin/sh
mount -t proc proc /proc; mount -t sysfs sys /sys; mount -t devtmpfs dev /dev
mkdir -p /dev/pts /dev/shm /dev/mqueue; mount -t devpts pts /dev/pts; mount -t tmpfs run /run; mount -t tmpfs tmp /tmp
mount -t cgroup2 cgroup2 /sys/fs/cgroup; ip link set lo up
mkdir /run/vm; mount -t ext4 /dev/vdc /run/vm
START
chmod +x "$dir/etc/start"; echo 'root:x:0:0::/root:/bin/sh' >"$dir/etc/passwd"; echo 'root:x:0:' >"$dir/etc/group"
truncate -s 2G "$image"
mkfs.ext4 -q -O ^has_journal -d "$dir" "$image" >&2
echo "$image"
