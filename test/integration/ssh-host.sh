#!/bin/sh
# Runs the sshd of a host of ssh-lab.ts, which sets the variables. It needs a mount namespace of its own, in which it
# replaces /etc, /run and /usr/local, so that the machine's users and programs do not change.
set -eu
# Copies of mounts would keep the disks and networks of labs busy.
findmnt -rno TARGET | grep -E '^(/var/lib/shoal-lab/[^/]+/[^/]+/|/run/netns/)' | sort -r | xargs -r umount -lc 2>/dev/null || true

mount -t tmpfs -o mode=755 none /run
cd /run
mkdir sshd shoal program upper work root admin
mount -t overlay -o lowerdir=/etc,upperdir=/run/upper,workdir=/run/work none /etc
echo "127.0.0.1 localhost $(uname -n)" >/etc/hosts
cp "$PUBLIC_KEY" keys-root
cp "$PUBLIC_KEY" keys-admin

# The programs may be in a home directory that admin cannot enter.
touch node docker
mount --bind "$PROGRAM_DIR" program
mount --bind "$NODE" node
mount --bind "$DOCKER" docker
mount --bind "$LOCAL_DIR" /usr/local
ln -sf /run/node /usr/local/bin/
for name in docker shoal shoald; do
  [ ! -e /usr/bin/$name ] || mount --bind /dev/null /usr/bin/$name
done

getent group docker >/dev/null || groupadd -r docker
getent passwd sshd >/dev/null || useradd -r -l sshd
sed -i '/^root:/d; /^admin:/d' /etc/passwd /etc/shadow
printf '%s\n' 'root:*:0:0::/run/root:/bin/sh' 'admin:*:60001:100::/run/admin:/bin/sh' >>/etc/passwd
printf '%s:*:::::::\n' root admin >>/etc/shadow
chown admin admin
printf '%s\n' 'admin ALL=(ALL) NOPASSWD: ALL' 'Defaults logfile=/run/sudo.log, loglinelen=0' >/etc/sudoers.d/admin

mount --bind "$SOCKET_DIR" shoal
chmod o+x shoal
chgrp docker shoal/shoal.sock
chmod 660 shoal/shoal.sock
if [ -n "$OTHER_SOCKET" ]; then
  touch docker.sock
  mount --bind "$OTHER_SOCKET" docker.sock
  ln -sf /run/docker /usr/local/bin/
else
  ln -s shoal/shoal.sock docker.sock
fi

exec env -i "$SSHD" -D -E "$LOG" -f /dev/null -h "$HOST_KEY" -p "$PORT" -o StrictModes=no -o UsePAM=no \
  -o AuthenticationMethods=publickey -o AuthorizedKeysFile=/run/keys-%u -o "MaxSessions=$MAX_SESSIONS"
