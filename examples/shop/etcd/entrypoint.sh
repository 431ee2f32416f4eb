#!/bin/sh
# Members find each other by host name, which stack.yaml derives from the task's slot.
set -eu
name=$(hostname)
exec etcd --name "$name" --data-dir /var/lib/etcd/data --logger zap --heartbeat-interval 500 --election-timeout 5000 \
  --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls "http://$name:2380" \
  --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls "http://$name:2379" \
  --initial-cluster etcd-1=http://etcd-1:2380,etcd-2=http://etcd-2:2380,etcd-3=http://etcd-3:2380
