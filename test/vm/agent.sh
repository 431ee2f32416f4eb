#!/bin/sh
# Runs in the machine: does what comes over its second serial line, one command a line in base64, and answers with output and status.
# It skips empty lines.
exec </dev/ttyS1 >/dev/ttyS1 2>&1
stty raw -echo
cd /run/vm
export HOME=/root
echo '<machine ready>'
while IFS= read -r line; do
  [ -n "$line" ] || continue
  printf %s "$line" | base64 -d >/tmp/vm-command
  sh /tmp/vm-command </dev/null
  printf '\n<status %s>\n' $?
done
