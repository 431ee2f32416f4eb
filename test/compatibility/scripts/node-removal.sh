# Runs last and alone: it prunes all retired copies, drains w1, and removes it.
for name in drained lost; do
  on_w1 shoal volume create $name-data
  wait_for "volume_column $name-data Name | grep ."
  create_service $name --mount src=$name-data,dst=/data
  shoal exec $name.1 sh -c 'echo kept >/data/note'
done
shoal volume move drained-data m1
wait_for 'volume_column drained-data Status | grep retired'
text prune 'shoal volume prune --retired --force | grep drained-data'
wait_for_output ready 'volume_column drained-data Status'
status adopt-pruned 'shoal volume adopt --force --retired drained-data w1'
shoal service rm drained
status drain 'shoal node update --availability drain w1'
wait_for 'shoal service explain lost | grep lost-data'
text task-waits 'tasks_of lost; volume_column lost-data Home'
shoal node update --availability active w1
wait_for_output kept 'shoal exec lost.1 cat /data/note'

skip_without volume failover
on_w1 shoal volume create --label shoal.size=256M survivor-data
create_service survivor --mount src=survivor-data,dst=/data,volume-label=shoal.size=256M,volume-label=shoal.standby=1s
shoal exec survivor.1 sh -c 'echo kept >/data/note; sync /data/note'
written=$(date +%s)
# Until the standby has a snapshot from after that. Both times are rounded to seconds.
wait_for 'elapsed=$(($(date +%s) - written))
  shoal volume inspect --cluster survivor-data | jq -e "(.[0].Standby.AgeSeconds // 1e9) + 2 < $elapsed"'
on_w1 shoal swarm leave
status rm-home 'shoal node rm w1'
status rm-home-force 'shoal node rm --force w1'
text failover 'shoal volume failover --force survivor-data >&2 && tasks_of survivor && shoal exec survivor.1 cat /data/note'
fields last-failover 'shoal volume inspect --cluster survivor-data | jq ".[0].LastFailover"'
status failover-without-standby 'shoal volume failover --force lost-data'
status abandon 'shoal volume abandon --force lost-data'
wait_for_output 'm1 Running' 'tasks_of lost'
text abandoned 'shoal exec lost.1 ls /data'
