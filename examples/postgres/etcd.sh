#!/bin/sh
# Starts one of etcd-1 to etcd-3. With an empty volume, it replaces its former self in a cluster that already exists.
set -eu
name=$(hostname) state=new
others=$(for i in 1 2 3; do [ "etcd-$i" = "$name" ] || echo "http://etcd-$i:2379"; done | paste -sd,)
member() { etcdctl --endpoints "$others" member "$@"; }

if [ ! -d /var/lib/etcd/data/member ] && members=$(member list 2>/dev/null); then
  state=existing
  # Only a member that has run has a client URL.
  if former=$(echo "$members" | grep "http://$name:2379"); then
    member remove "${former%%,*}"
    members=
  fi
  echo "$members" | grep -q "http://$name:2380" || member add "$name" --peer-urls "http://$name:2380"
fi

exec etcd --name "$name" --data-dir /var/lib/etcd/data --logger zap --log-level warn \
  --pre-vote --heartbeat-interval 200 --election-timeout 2000 --auto-compaction-retention 1h \
  --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls "http://$name:2380" \
  --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls "http://$name:2379" \
  --initial-cluster-state "$state" \
  --initial-cluster etcd-1=http://etcd-1:2380,etcd-2=http://etcd-2:2380,etcd-3=http://etcd-3:2380
