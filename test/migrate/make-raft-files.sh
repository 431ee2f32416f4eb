#!/bin/bash
# make-raft-files.sh NAME [autolock]: makes raft-NAME.tar.gz beside this file, the directory `swarm` of the dockerd on the PATH. Its swarm
# is made for this alone. expected.json in it has the unlock key, and the secrets' values by ID. With autolock, the data key is replaced
# and a snapshot is taken between the secrets. Needs root; everything runs in namespaces of its own.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
[ "${INSIDE:-}" ] || INSIDE=1 exec unshare --net --mount --pid --fork --kill-child --mount-proc --propagation private "$0" "$@"
for directory in /run /var/lib /etc/docker; do mount -t tmpfs tmpfs $directory; done
ip link set lo up
export DOCKER_HOST=unix:///run/docker.sock
dockerd --iptables=false --bridge=none --storage-driver vfs >/run/log 2>&1 &
timeout 60 sh -c 'until docker version >/dev/null 2>&1; do sleep 0.1; done' || { tail /run/log; exit 1; }
docker swarm init --advertise-addr 127.0.0.1 --listen-addr 127.0.0.1 >/dev/null

values=
secret() { # NAME BASE64 [FLAG...]
  values+="\"$(base64 -d <<<"$2" | docker secret create "${@:3}" "$1" -)\": \"$2\", "
}
secret text "$(echo 'first value' | base64)"
secret binary "$(printf '\0\1\377\376\n' | base64)"
if [ "${2:-}" = autolock ]; then
  docker swarm update --autolock >/dev/null
  until ls /var/lib/docker/swarm/raft/snap-v3-encrypted/*.snap >/dev/null 2>&1; do sleep 0.1; done
fi
secret template "$(echo '{{ .Service.Name }}' | base64)" --template-driver golang
echo old | docker secret create replaced - >/dev/null && docker secret rm replaced >/dev/null
secret replaced "$(echo new | base64)"

mkdir /run/out && cp -r /var/lib/docker/swarm/{certificates,raft} /run/out && cd /run/out
echo "{\"unlockKey\": \"$(docker swarm unlock-key -q 2>/dev/null || true)\", \"values\": {${values%, }}}" >expected.json
# The reader needs the headers of the key, and none of the 64 MB of zeros at the end of the log.
rm certificates/*.crt raft/wal-v3-encrypted/*.tmp 2>/dev/null || true
sed -i '/^$/,$d' certificates/swarm-node.key
truncate -s 64K raft/wal-v3-encrypted/*.wal
tar --numeric-owner --sort=name -cf - . | gzip -9n >"$here/raft-$1.tar.gz"
