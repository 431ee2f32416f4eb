# Every key of the Compose specification, with a value that is not its default. * stands for a name, and 0 for an item of a list.
configs.*.content: x
configs.*.environment: x
configs.*.external.name: x
configs.*.file: x
configs.*.labels: { x: y }
configs.*.name: x
configs.*.template_driver: x
include: { x: y }
models.*.context_size: 2
models.*.model: x
models.*.name: x
models.*.runtime_flags: [x]
name: x
networks.*.attachable: false
networks.*.driver: x
networks.*.driver_opts: { x: y }
networks.*.enable_ipv4: false
networks.*.enable_ipv6: true
networks.*.external.name: x
networks.*.internal: true
networks.*.ipam.config.0.aux_addresses: { x: y }
networks.*.ipam.config.0.gateway: 10.9.0.9
networks.*.ipam.config.0.ip_range: 10.9.0.0/25
networks.*.ipam.config.0.subnet: 10.9.0.0/25
networks.*.ipam.driver: x
networks.*.ipam.options: { x: y }
networks.*.labels: { x: y }
networks.*.name: x
secrets.*.driver: x
secrets.*.driver_opts: { x: y }
secrets.*.environment: x
secrets.*.external.name: x
secrets.*.file: x
secrets.*.labels: { x: y }
secrets.*.name: x
secrets.*.template_driver: x
services.*.annotations: { x: y }
services.*.attach: true
services.*.blkio_config.device_read_bps.0.path: x
services.*.blkio_config.device_read_bps.0.rate: 2
services.*.blkio_config.device_read_iops.0.path: x
services.*.blkio_config.device_read_iops.0.rate: 2
services.*.blkio_config.device_write_bps.0.path: x
services.*.blkio_config.device_write_bps.0.rate: 2
services.*.blkio_config.device_write_iops.0.path: x
services.*.blkio_config.device_write_iops.0.rate: 2
services.*.blkio_config.weight: 2
services.*.blkio_config.weight_device.0.path: x
services.*.blkio_config.weight_device.0.weight: 2
services.*.build: { x: y }
services.*.cap_add: [x]
services.*.cap_drop: [x]
services.*.cgroup: host
services.*.cgroup_parent: x
services.*.command: [x]
services.*.configs.0.gid: x
services.*.configs.0.mode: 2
services.*.configs.0.source: other
services.*.configs.0.target: /other
services.*.configs.0.uid: x
services.*.container_name: x
services.*.cpu_count: 2
services.*.cpu_percent: 2
services.*.cpu_period: 2
services.*.cpu_quota: 2
services.*.cpu_rt_period: 2
services.*.cpu_rt_runtime: 2
services.*.cpu_shares: 2
services.*.cpus: 2
services.*.cpuset: x
services.*.credential_spec.config: x
services.*.credential_spec.file: x
services.*.credential_spec.registry: x
services.*.depends_on.*.condition: service_healthy
services.*.depends_on.*.required: false
services.*.depends_on.*.restart: true
services.*.deploy.endpoint_mode: dnsrr
services.*.deploy.labels: { x: y }
services.*.deploy.mode: global
services.*.deploy.placement.constraints: [x]
services.*.deploy.placement.max_replicas_per_node: 2
services.*.deploy.placement.preferences.0.spread: x
services.*.deploy.replicas: 2
services.*.deploy.resources.limits.cpus: 2
services.*.deploy.resources.limits.memory: 64m
services.*.deploy.resources.limits.pids: 2
services.*.deploy.resources.reservations.cpus: 2
services.*.deploy.resources.reservations.devices.0.capabilities: [gpu, video]
services.*.deploy.resources.reservations.devices.0.count: 2
services.*.deploy.resources.reservations.devices.0.device_ids: [x]
services.*.deploy.resources.reservations.devices.0.driver: amd
services.*.deploy.resources.reservations.devices.0.options: { x: y }
services.*.deploy.resources.reservations.generic_resources.0.discrete_resource_spec.kind: x
services.*.deploy.resources.reservations.generic_resources.0.discrete_resource_spec.value: 2
services.*.deploy.resources.reservations.memory: 64m
services.*.deploy.restart_policy.condition: none
services.*.deploy.restart_policy.delay: 7s
services.*.deploy.restart_policy.max_attempts: 2
services.*.deploy.restart_policy.window: 7s
services.*.deploy.rollback_config.delay: 7s
services.*.deploy.rollback_config.failure_action: continue
services.*.deploy.rollback_config.max_failure_ratio: 0.5
services.*.deploy.rollback_config.monitor: 7s
services.*.deploy.rollback_config.order: start-first
services.*.deploy.rollback_config.parallelism: 2
services.*.deploy.update_config.delay: 7s
services.*.deploy.update_config.failure_action: continue
services.*.deploy.update_config.max_failure_ratio: 0.5
services.*.deploy.update_config.monitor: 7s
services.*.deploy.update_config.order: start-first
services.*.deploy.update_config.parallelism: 2
services.*.develop: { watch: [{ path: x, action: rebuild }] }
services.*.device_cgroup_rules: [x]
services.*.devices.0.permissions: r
services.*.devices.0.source: /other
services.*.devices.0.target: /other
services.*.dns: [x]
services.*.dns_opt: [x]
services.*.dns_search: [x]
services.*.domainname: x
services.*.entrypoint: [x]
services.*.env_file: { x: y }
services.*.environment: { x: y }
services.*.expose: [x]
services.*.extends: { x: y }
services.*.external_links: ["b:alias"]
services.*.extra_hosts: { x: 192.0.2.1 }
services.*.gpus.0.capabilities: [gpu, video]
services.*.gpus.0.count: 2
services.*.gpus.0.device_ids: [x]
services.*.gpus.0.driver: amd
services.*.gpus.0.options: { x: y }
services.*.group_add: [x]
services.*.healthcheck.disable: true
services.*.healthcheck.interval: 7s
services.*.healthcheck.retries: 2
services.*.healthcheck.start_interval: 7s
services.*.healthcheck.start_period: 7s
services.*.healthcheck.test: [CMD, x]
services.*.healthcheck.timeout: 7s
services.*.hostname: x
services.*.image: x
services.*.init: true
services.*.ipc: host
services.*.isolation: x
services.*.label_file: [x]
services.*.labels: { x: y }
services.*.links: ["b:alias"]
services.*.logging.driver: x
services.*.logging.options: { x: y }
services.*.mac_address: x
services.*.mem_limit: 64m
services.*.mem_reservation: 64m
services.*.mem_swappiness: 2
services.*.memswap_limit: 64m
services.*.models.*.endpoint_var: x
services.*.models.*.model_var: x
services.*.network_mode: host
services.*.networks.*.aliases: [x]
services.*.networks.*.driver_opts: { x: y }
services.*.networks.*.gw_priority: 2
services.*.networks.*.interface_name: x
services.*.networks.*.ipv4_address: 10.9.0.9
services.*.networks.*.ipv6_address: "fd00::9"
services.*.networks.*.link_local_ips: [x]
services.*.networks.*.mac_address: x
services.*.networks.*.priority: 2
services.*.oom_kill_disable: true
services.*.oom_score_adj: 2
services.*.pid: host
services.*.pids_limit: 2
services.*.platform: linux/arm64
services.*.ports.0.app_protocol: x
services.*.ports.0.host_ip: 127.0.0.1
services.*.ports.0.mode: host
services.*.ports.0.name: x
services.*.ports.0.protocol: udp
services.*.ports.0.published: 2
services.*.ports.0.target: 81
services.*.post_start.0.command: [x]
services.*.post_start.0.environment: { x: y }
services.*.post_start.0.privileged: true
services.*.post_start.0.user: x
services.*.post_start.0.working_dir: x
services.*.pre_start.0.command: [x]
services.*.pre_start.0.environment: { x: y }
services.*.pre_start.0.image: x
services.*.pre_start.0.per_replica: true
services.*.pre_start.0.privileged: true
services.*.pre_start.0.user: x
services.*.pre_start.0.working_dir: x
services.*.pre_stop.0.command: [x]
services.*.pre_stop.0.environment: { x: y }
services.*.pre_stop.0.privileged: true
services.*.pre_stop.0.user: x
services.*.pre_stop.0.working_dir: x
services.*.privileged: true
services.*.profiles: [x]
services.*.provider.options: { x: y }
services.*.provider.type: x
services.*.pull_policy: x
services.*.pull_refresh_after: 7s
services.*.read_only: true
services.*.restart: always
services.*.runtime: x
services.*.scale: 2
services.*.secrets.0.gid: x
services.*.secrets.0.mode: 2
services.*.secrets.0.source: other
services.*.secrets.0.target: /other
services.*.secrets.0.uid: x
services.*.security_opt: [x]
services.*.shm_size: 2
services.*.stdin_open: true
services.*.stop_grace_period: 7s
services.*.stop_signal: x
services.*.storage_opt: { x: y }
services.*.sysctls: { x: y }
services.*.tmpfs: [/x]
services.*.tty: true
services.*.ulimits.*.hard: 2
services.*.ulimits.*.soft: 2
services.*.use_api_socket: true
services.*.user: x
services.*.userns_mode: host
services.*.uts: host
services.*.volumes.0.bind.create_host_path: true
services.*.volumes.0.bind.propagation: rslave
services.*.volumes.0.bind.recursive: disabled
services.*.volumes.0.bind.selinux: z
services.*.volumes.0.consistency: x
services.*.volumes.0.image.subpath: x
services.*.volumes.0.read_only: true
services.*.volumes.0.source: other
services.*.volumes.0.target: /other
services.*.volumes.0.tmpfs.mode: 2
services.*.volumes.0.tmpfs.size: 2
services.*.volumes.0.type: bind
services.*.volumes.0.volume.labels: { x: y }
services.*.volumes.0.volume.nocopy: true
services.*.volumes.0.volume.subpath: x
services.*.volumes_from: [b]
services.*.working_dir: x
version: x
volumes.*.driver: x
volumes.*.driver_opts: { x: y }
volumes.*.external.name: x
volumes.*.labels: { x: y }
volumes.*.name: x
