# Prometheus finds containers, nodes and services on the discovery socket, and scrapes them.
docker swarm init --advertise-addr "$ADDRESS"
cat >prometheus.yml <<YAML
global: { scrape_interval: 1s, scrape_timeout: 1s }
scrape_configs:
  - job_name: containers
    metrics_path: /fish.txt
    docker_sd_configs: [{ host: "$DISCOVERY_HOST", refresh_interval: 1s, filters: [{ name: label, values: [kind=pond] }] }]
    relabel_configs: [{ source_labels: [__meta_docker_container_name], target_label: container }]
  - job_name: nodes
    dockerswarm_sd_configs: [{ host: "$DISCOVERY_HOST", role: nodes, refresh_interval: 1s }]
  - job_name: services
    dockerswarm_sd_configs: [{ host: "$DISCOVERY_HOST", role: services, refresh_interval: 1s }]
  - job_name: tasks
    dockerswarm_sd_configs: [{ host: "$DISCOVERY_HOST", role: tasks, refresh_interval: 1s }]
YAML
prometheus --config.file=prometheus.yml --storage.tsdb.path=data --web.listen-address=127.0.0.1:18090 --log.level=warn &
trap "kill $!; docker swarm leave --force" EXIT
ask() { busybox wget -qO- "http://127.0.0.1:18090/api/v1/$1"; }
docker run -d --name pond -l kind=pond "$IMAGE" sh -c 'echo "trouts 7" >/var/www/fish.txt; exec httpd -f -p 80 -h /var/www'
docker service create -d --name fish -p 18091:80 "$IMAGE"
until ask 'query?query=trouts' | grep '"container":"/pond".*"7"'; do sleep 0.3; done
until ask 'targets?state=any' | grep '__meta_dockerswarm_node_role":"manager"' | grep '__meta_dockerswarm_service_name":"fish"'; do sleep 0.3; done
until ask 'targets?state=any' | grep '__meta_dockerswarm_service_endpoint_port_publish_mode' | grep '__meta_dockerswarm_task_state":"running"'; do sleep 0.3; done
docker rm -f pond
while ask 'targets?state=active' | grep '__meta_docker_container_name'; do sleep 0.3; done
