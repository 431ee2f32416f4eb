# A service and a mount leave the Compose file, and the mount returns.
with_mounts() { write_compose "app: {$SERVER, volumes: [$1]}${2-}" 'volumes: {data: {}, cache: {}}'; }
with_mounts "'data:/data', 'cache:/cache'" ", old: {$SERVER}"

text first 'deploy && services'
in_task app sh -c 'echo row >/data/rows; echo entry >/cache/entry'
with_mounts "'data:/data', 'cache:/cache'"
text without-prune 'deploy && services'
text prune 'deploy --prune && services'
with_mounts "'data:/data'"
text without-mount 'deploy $YES && in_task app sh -c "cat /data/rows; ls /cache/entry 2>/dev/null || echo none"'
with_mounts "'data:/data', 'cache:/cache'"
text mount-returns 'deploy && in_task app cat /data/rows /cache/entry'
