# Replicas and updates of a service with a volume.
text each-node 'create_service spread --replicas 2 --replicas-max-per-node 1 --mount src=spread-data,dst=/data >&2 && tasks_of spread'
text each-node-home 'volume_column spread-data Home'
shoal volume create together-data
# The scheduler may choose either node.
text one-home 'create_service together --replicas 2 --mount src=together-data,dst=/data,volume-label=shoal.home=one >&2 && tasks_of together | uniq -c | tr -d mw'
text one-home-shared 'shoal exec together.1 sh -c "echo shared >/data/note" && shoal exec together.2 cat /data/note'
text slots 'create_service slots --replicas 2 --constraint node.hostname==w1 --mount "src=slots-{{.Task.Slot}},dst=/data" >&2 && volume_column slots- Home'
text scale-down-keeps-volumes 'shoal service scale slots=1 >&2 && volume_column slots- Name'
shoal service rm spread together slots

# Each task notes whether another one has the volume when it starts.
locker() {
  shoal service create -q --name "$1" --stop-grace-period 2m --update-monitor 1s --update-order start-first \
    --constraint node.hostname==w1 --mount "src=$1-data,dst=/data$2" --health-cmd 'test -e /started' --health-interval 1s "$IMAGE" \
    sh -c 'if mkdir /data/lock; then echo alone; else echo overlaps; fi >>/data/log
      trap "rmdir /data/lock; exit" TERM; touch /started; sleep 1d & wait' >&2 &&
    shoal service update -q --force "$1" >&2 && shoal exec "$1.1" cat /data/log
}
text start-first-with-home 'locker first'
text start-first-without-home 'locker cache ,volume-label=shoal.home=none'
shoal service rm first cache
