# Weekly deploys after an edit of a mounted file, of .env and of the Compose file.
mkdir site
echo first >site/index.html
echo V=1 >.env
write_compose "web: {$SERVER, ports: ['8101:80'], env_file: .env, volumes: ['./site:/var/www:ro']}, db: {$SERVER}"

text dry-run 'shoal deploy --dry-run >&2 && services'
text first 'deploy && page_at 8101 && services'
task_ids >before
status unchanged 'deploy && task_ids | cmp - before'
text page 'echo second >site/index.html && deploy && page_at 8101'
text variable 'echo V=2 >.env && deploy && version_of web'
task_ids db >before
write_compose "web: {$SERVER, ports: ['8102:80'], env_file: .env, volumes: ['./site:/var/www:ro']}, db: {$SERVER}"
text port 'deploy && page_at 8102'
status other-service-stays 'task_ids db | cmp - before'
status missing-file 'deploy -f missing.yaml'
