# A writable directory is copied once, and then belongs to the cluster.
mkdir -p data/ann
for file in report ._report desktop.ini; do echo checkout >data/ann/$file; done
write_compose "app: {$SERVER, environment: ['V=\${V:-1}'], volumes: ['./data:/data']}"
report() { in_task app cat /data/ann/report; }

text first 'deploy && in_task app ls -A /data/ann'
in_task app sh -c 'echo cluster >/data/ann/report'
text not-overwritten 'echo edited >data/ann/report && V=2 deploy && report'
text after-stack-rm 'shoal stack rm data >&2 && deploy && report'
text replace 'deploy --replace ./data && report'
# The list follows the node's next report.
status rm-volumes 'shoal stack rm --volumes data && wait_for_output "" "shoal volume ls --cluster -q --filter name=data_"'
text empty 'deploy --data empty && in_task app ls -A /data'
