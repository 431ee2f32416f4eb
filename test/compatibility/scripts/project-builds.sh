# An image is built after each change, and again each week on an empty cache, for the updates that its RUN installs.
printf 'FROM %s\nRUN cat /proc/sys/kernel/random/uuid >/patches\nCOPY release /release\n' "$IMAGE" >Dockerfile
printf '*\n!release\n' >.dockerignore
echo 1 >release
write_compose "web: {build: ., $RUNNING}"

text first 'deploy && in_task web cat /release'
task_ids >before
status unchanged 'deploy && task_ids | cmp - before'
status cached 'deploy --build && task_ids | cmp - before'
text changed 'echo 2 >release && deploy && in_task web cat /release'
in_task web cat /patches >patches
status weekly 'shoal builder prune -af && deploy --build && ! in_task web cat /patches | cmp - patches'
text no-build 'echo 3 >release && deploy --no-build && in_task web cat /release'
status failing 'echo "RUN false" >>Dockerfile && deploy'
text still-served 'in_task web cat /release'
