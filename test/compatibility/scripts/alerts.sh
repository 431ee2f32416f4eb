node -e 'require("http").createServer((request, response) => {
  require("stream/consumers").text(request).then((body) => {
    require("fs").appendFileSync(request.url.slice(1), `${body}\n`)
    response.end()
  })
}).listen(9099, "127.0.0.1")' &
wait_for 'curl -fsS --noproxy "*" http://127.0.0.1:9099/ready'
# The problems of other scripts arrive here too.
alerts() { jq -s --arg status "$1" '[.[].alerts[] | select(.status == $status and (.subject | tostring | test("oversized")))][0] // empty' json; }
test_message() { jq 'select(.status == "test") | .cluster[:12] as $id | .title |= sub($id; "<id>")' json; }

status add 'shoal alert add ops --webhook http://127.0.0.1:9099/json'
status add-slack 'shoal alert add chat --format slack --webhook http://127.0.0.1:9099/slack'
status add-invalid 'shoal alert add bad --webhook nonsense'
text ls 'shoal alert ls --format "{{.Name}} {{.Format}}" | sort'
status test 'shoal alert test'
json test-json 'test_message'
fields test-slack 'sed -n 1p slack'
create_service oversized --detach --reserve-cpu 500
wait_for '[ -n "$(alerts firing)" ]'
json firing 'alerts firing'
json problem 'shoal status --json | jq ".Problems[] | select(.Subject | tostring | test(\"oversized\")) | {Kind, Subject}"'
shoal service rm oversized
wait_for '[ -n "$(alerts resolved)" ]'
json resolved 'alerts resolved'
text rm 'shoal alert rm ops chat'
