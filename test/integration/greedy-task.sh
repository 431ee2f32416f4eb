# A task that takes all memory (slot 1) or all process IDs (slot 2). Run it only on a host with limits for both.
mkfifo /pause
if [ "$SLOT" = 2 ]; then
  read -r -t 3 <>/pause
  # Unlike a shell, awk goes on after a failed fork.
  exec awk 'BEGIN { while (1) system("sleep 600 &") }'
fi
# Each worker stays smaller than the daemon, as those of a web server do, and is replaced when it is killed.
[ -n "$WORKER" ] || export WORKER='block=$(printf %01000000d 0); while :; do eval "leaked$((i += 1))=\$block"; read -r -t 0.25 <>/pause; done'
for _ in 1 2 3 4 5 6; do
  awk 'BEGIN { while (1) system(ENVIRON["WORKER"]) }' &
done
wait
