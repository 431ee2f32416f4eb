# write VERSION [MONITOR] [COMMAND]
write() {
  echo "services: {web: {image: '$IMAGE', command: '${3:-sleep 1d}', stop_signal: KILL, environment: [V=$1],
    deploy: {update_config: {monitor: ${2:-1s}}, restart_policy: {delay: 1s}}}}" >stack.yaml
}
deploy() { shoal stack deploy -q -c stack.yaml "$@" >&2; }

write 1; deploy blog
write 2; deploy blog
table history 'shoal stack history blog'
fields history-fields 'shoal stack history --format json blog'
text rollback-dry-run 'shoal stack rollback --dry-run blog >&2 && environment_of blog_web'
text rollback 'shoal stack rollback blog >&2 && version_in blog_web.1'
text rollback-to 'shoal stack rollback blog 2 >&2 && version_in blog_web.1'
status rollback-unknown 'shoal stack rollback blog 99'
write 3 10m false
status rollback-on-failure 'deploy --rollback-on-failure blog'
text after-failure 'environment_of blog_web'
text revisions 'shoal stack history --format "{{.Revision}} {{.Description}}" blog'
shoal stack rm blog
status history-after-rm 'shoal stack history blog'
