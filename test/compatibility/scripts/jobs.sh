job() { shoal service create -q --name "$@"; }

status replicated 'job tidy --mode replicated-job --replicas 2 --max-concurrent 1 $IMAGE echo done'
table ls 'shoal service ls --filter name=tidy'
text logs 'shoal service logs --raw tidy'
status restart 'shoal service restart tidy'
text global 'job sweep --mode global-job $IMAGE true >&2 && shoal service ps --format "{{.Node}} {{.CurrentState}}" sweep | sort'
status failing 'job broken --mode replicated-job --restart-max-attempts 1 --restart-delay 1s $IMAGE false'
status scheduled 'job report --mode replicated-job --schedule "0 3 29 2 *" --schedule-zone Europe/Berlin $IMAGE true'
json scheduled-spec 'shoal service inspect report | jq ".[0].Spec"'
table runs 'shoal service runs report'
text not-run-yet 'shoal service ps -q report'
status invalid-schedule 'job never --mode replicated-job --schedule "0 25 * * *" $IMAGE true'
status schedule-without-job 'job never -d --schedule "0 3 * * *" $IMAGE true'
cat >stack.yaml <<END
services:
  report: {image: '$IMAGE', command: 'true', deploy: {mode: replicated-job, labels: {shoal.schedule: '0 3 29 2 *'}}}
END
status stack 'shoal stack deploy -c stack.yaml nightly'
table stack-runs 'shoal service runs nightly_report'
shoal service rm tidy sweep broken report
shoal stack rm nightly
