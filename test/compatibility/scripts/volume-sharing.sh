# Several tasks on one volume.
cat >stack.yaml <<END
services:
  writer: {$IDLE, volumes: ['files:/data'], deploy: {$MONITOR}}
  second: {$IDLE, volumes: ['files:/data'], deploy: {$MONITOR}}
  reader: {$IDLE, volumes: ['files:/data:ro'], deploy: {$MONITOR}}
volumes: {files: {}}
END
shoal volume create share_files
status two-services-dry-run 'shoal stack deploy --dry-run -c stack.yaml share'
status two-services 'shoal stack deploy -c stack.yaml share'
text two-services-write 'shoal exec share_writer.1 sh -c "echo a >>/data/log" && shoal exec share_second.1 sh -c "echo b >>/data/log" && shoal exec share_reader.1 cat /data/log'
json users 'shoal volume inspect --cluster share_files | jq ".[0] | {Home, Services: (.Services | sort)}"'
text container-beside-tasks 'shoal run --rm -v share_files:/data $IMAGE sh -c "echo c >>/data/log; cat /data/log"'
text scale-with-home 'shoal service scale share_writer=2 >&2 && tasks_of share_writer'
sed -i s/second:/renamed:/ stack.yaml
text rename 'shoal stack deploy -c stack.yaml share >&2 && tasks_of share_second && tasks_of share_renamed'
text move 'shoal volume move share_files w1 >&2 && tasks_of share_second && tasks_of share_renamed && shoal exec share_reader.1 cat /data/log'
text stack-rm-keeps-volume 'shoal stack rm share >&2 && volume_column share_files Home'
