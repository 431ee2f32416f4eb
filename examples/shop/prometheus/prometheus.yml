global: { scrape_interval: 15s }
scrape_configs:
  # Every running task of a service that has the label prometheus.port.
  - job_name: tasks
    dockerswarm_sd_configs: [{ host: 'unix:///run/discovery/discovery.sock', role: tasks, refresh_interval: 15s }]
    relabel_configs:
      - { source_labels: [__meta_dockerswarm_task_desired_state], regex: running, action: keep }
      - { source_labels: [__meta_dockerswarm_network_name], regex: '.*_back', action: keep }
      - { source_labels: [__meta_dockerswarm_service_label_prometheus_port], regex: '.+', action: keep }
      - source_labels: [__address__, __meta_dockerswarm_service_label_prometheus_port]
        regex: '([^:]+):\d+;(\d+)'
        replacement: '$1:$2'
        target_label: __address__
      - { source_labels: [__meta_dockerswarm_service_name], target_label: service }
      - { source_labels: [__meta_dockerswarm_node_hostname], target_label: node }
  - job_name: etcd
    dns_sd_configs: [{ names: [tasks.etcd], type: A, port: 2379, refresh_interval: 15s }]
