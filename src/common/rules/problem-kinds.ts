// All kinds of problems. Metrics and role filters read this table, and docs/reference/problems.md is generated from it.

/** What a problem can be about. */
export type SubjectType =
  'swarm' | 'node' | 'stack' | 'service' | 'container' | 'volume' | 'domain' | 'network' | 'user'

/**
 * The severity of a problem. It is critical if clients or data are affected, or if the cluster cannot react to a
 * failure.
 */
export type Severity = 'warning' | 'critical'

export interface ProblemDefinition {
  readonly subjects: readonly SubjectType[]
  readonly severity: Severity
  /** The condition under which this warning is critical. Its rule then sets `isCritical`. */
  readonly criticalIf?: string
  /**
   * Whether a critical problem of this kind means that its subject is down for clients. An incident names these
   * subjects first.
   */
  readonly isOutage?: true
  /** Whether the problem reports something that is over. It has no other cause, and waits for no operator. */
  readonly isPast?: true
  /** Whether such a report is never followed by a message that calls it resolved. */
  readonly isNotice?: true
  /** What the problem means, in Markdown. A reported problem has its own cause and remedy, with names and values. */
  readonly meaning: string
  /** A remedy in Markdown, only where the manual has to say more than the reported one, or another page links to it. */
  readonly remedy?: string
  /**
   * Whether every user sees this problem of the swarm or of a node. The swarm's others are about backup targets, alert
   * receivers and the like. Those of nodes can name the services, volumes or domains of any stack.
   */
  readonly isPublic?: true
  /** The only place that shows the problem, if it is not in the cluster's status and so has no metric. */
  readonly onlyIn?: 'hostStatus' | 'alerts'
}

const DEFINITIONS = {
  quorum_lost: {
    subjects: ['swarm'],
    severity: 'critical',
    meaning:
      "This manager has had no leader for 10 s. All other problems are then unknown, except for the managers' disks",
    isPublic: true,
  },
  commits_failing: {
    subjects: ['swarm'],
    severity: 'critical',
    meaning:
      "The leader's disk is full and no other manager can take over, the quorum needs a manager with a full disk, or none of the leader's writes has succeeded for 10 s",
    isPublic: true,
  },
  power_failure: {
    subjects: ['swarm'],
    severity: 'critical',
    isPast: true,
    meaning: 'All hosts were off at the same time, and most are back. It ends when their services run again',
    remedy: 'Find out why the hosts were off. Writes that applications had not flushed to disk may be lost',
    isPublic: true,
    onlyIn: 'alerts',
  },
  old_swarm_running: {
    subjects: ['swarm'],
    severity: 'critical',
    meaning:
      'The swarm was restored from a backup, and its [old managers](backups.md#old-hosts-that-return) have a leader again. Clients may write to both',
    remedy: 'Switch off the hosts of the old swarm, and keep their disks',
  },
  two_managers: {
    subjects: ['swarm'],
    severity: 'warning',
    meaning: 'The failure of either manager would stop the cluster',
    isPublic: true,
  },
  ca_expiring: {
    subjects: ['swarm'],
    severity: 'warning',
    criticalIf: 'at most 7 days are left',
    meaning:
      'The root CA expires within 30 days, has expired, or was replaced only after that. Nodes with an expired root cannot connect',
  },
  ca_rotation_stalled: {
    subjects: ['swarm'],
    severity: 'warning',
    meaning:
      'Two minutes after `shoal swarm ca --rotate`, some nodes have no new certificate, so the old root is still trusted',
  },
  alert_delivery_failed: {
    subjects: ['swarm'],
    severity: 'warning',
    meaning: 'The last message to a receiver has failed',
  },
  maintenance_paused: {
    subjects: ['swarm'],
    severity: 'warning',
    meaning: 'An upgrade, rollback or reboot has stopped after a failure',
  },
  swarm_locked: {
    subjects: ['swarm'],
    severity: 'critical',
    meaning: 'This manager has restarted with autolock',
    onlyIn: 'hostStatus',
  },
  swarm_unavailable: {
    subjects: ['swarm'],
    severity: 'critical',
    meaning: "This host's manager or agent cannot run",
    onlyIn: 'hostStatus',
  },
  node_down: {
    subjects: ['node'],
    severity: 'warning',
    meaning: 'Its state is not `ready`',
    isPublic: true,
  },
  node_rename_unconfirmed: {
    subjects: ['node'],
    severity: 'warning',
    meaning: 'A worker reports a host name that another node has, or that a constraint selects',
  },
  node_report_rejected: {
    subjects: ['node'],
    severity: 'warning',
    meaning: "It reports another node's address or key, or more than 1 MiB about itself",
    isPublic: true,
  },
  node_duplicated: {
    subjects: ['node'],
    severity: 'critical',
    meaning: 'Several hosts use its identity, as after cloning a virtual machine',
  },
  clock_skew: {
    subjects: ['node'],
    severity: 'warning',
    meaning: "Its clock differs from the leader's by five minutes or more",
  },
  manager_unreachable: {
    subjects: ['node'],
    severity: 'warning',
    meaning: 'The leader cannot connect to this manager',
    remedy: 'Check that shoald runs there and is not locked, and that port 2377 is open',
    isPublic: true,
  },
  manager_not_joined: {
    subjects: ['node'],
    severity: 'warning',
    meaning: 'It was promoted, but has not joined the other managers. That normally takes a few seconds',
  },
  manager_stopped: {
    subjects: ['node'],
    severity: 'critical',
    meaning: 'A manager has stopped because it cannot write its Raft log',
    onlyIn: 'alerts',
  },
  manager_address_changed: {
    subjects: ['node'],
    severity: 'warning',
    meaning: 'The only manager has a new address, and workers do not know it',
    isPublic: true,
  },
  address_missing: {
    subjects: ['node'],
    severity: 'critical',
    meaning: 'One of its addresses is on no interface any more',
    isPublic: true,
  },
  data_path_broken: {
    subjects: ['node', 'swarm'],
    severity: 'critical',
    meaning: 'Ready nodes cannot exchange overlay traffic',
    isPublic: true,
  },
  data_path_unavailable: {
    subjects: ['node'],
    severity: 'critical',
    meaning:
      'A ready node is outside the data path: its address is unusable or of another family than those of most nodes, it has no WireGuard keys, or it cannot set up a device, a tunnel or its firewall rules',
  },
  routes_diverted: {
    subjects: ['node'],
    severity: 'critical',
    meaning: "It routes packets for its own containers to another interface, as with a VPN's exit node",
  },
  memory_pressure: {
    subjects: ['node'],
    severity: 'warning',
    meaning:
      'It has run out of memory, or its tasks have [stalled](pressure.md#problems) for lack of it. The problem names the service that grew',
  },
  cpu_pressure: {
    subjects: ['node'],
    severity: 'warning',
    meaning: 'For five minutes, its tasks have waited for a CPU at least half of the time',
  },
  io_pressure: {
    subjects: ['node'],
    severity: 'warning',
    meaning: 'For five minutes, all its busy tasks have waited for the disk at least half of the time',
  },
  pid_pressure: {
    subjects: ['node'],
    severity: 'warning',
    meaning: 'Its containers have nine tenths of the processes and threads that they can have',
  },
  disk_nearly_full: {
    subjects: ['node'],
    severity: 'warning',
    meaning: "Its disk's space or inodes have reached `disk-warning-threshold`, by default 85 %",
    isPublic: true,
  },
  disk_unwritable: {
    subjects: ['node'],
    severity: 'critical',
    meaning: 'Its disk is full or read-only, so it gets no new tasks',
    isPublic: true,
  },
  reboot_required: {
    subjects: ['node'],
    severity: 'warning',
    meaning: 'It has required a reboot for a week',
  },
  migration_unfinished: {
    subjects: ['node'],
    severity: 'critical',
    meaning: 'The switch from Docker has begun there and has not finished',
  },
  access_listener_failed: {
    subjects: ['node'],
    severity: 'warning',
    meaning: 'The manager cannot listen for users',
    isPublic: true,
  },
  tasks_missing: {
    subjects: ['service'],
    severity: 'warning',
    criticalIf: 'no task runs, unless the service is a job',
    isOutage: true,
    meaning: "Fewer tasks run than should, or a job's task cannot start",
  },
  crash_loop: {
    subjects: ['service'],
    severity: 'warning',
    criticalIf: 'every replica is down or in the loop, unless the service is a job',
    isOutage: true,
    meaning:
      'Three tasks of one replica have exited in a row, each within ten minutes. Those whose host went down do not count',
  },
  task_not_ready: {
    subjects: ['service'],
    severity: 'warning',
    criticalIf: 'no task is ready',
    isOutage: true,
    meaning: 'A running task fails its health check, and is not replaced because of `shoal.health=readiness`',
  },
  stop_blocked: {
    subjects: ['service', 'volume'],
    severity: 'warning',
    meaning: 'An update, a drain or a move has waited for five minutes because of `shoal.min-available`',
  },
  apart_from_stack: {
    subjects: ['service'],
    severity: 'warning',
    meaning: 'It runs on another node than a service that [sees only its own node](placement.md#stack-affinity)',
  },
  would_not_survive: {
    subjects: ['service'],
    severity: 'warning',
    meaning: 'It has the label `shoal.survive=host`, and would need an operator if a certain host failed now',
  },
  process_oom_killed: {
    subjects: ['service', 'container'],
    severity: 'warning',
    meaning: 'Within the last hour, the kernel has killed a process of a running container for lack of memory',
  },
  memory_growing: {
    subjects: ['service', 'container'],
    severity: 'warning',
    meaning:
      "A container's memory [grows steadily](pressure.md#problems), and will reach its limit or use up the node's",
  },
  memory_limit_reached: {
    subjects: ['service', 'container'],
    severity: 'warning',
    meaning: 'A container has stalled at its memory limit for 30 s',
  },
  pids_limit_reached: {
    subjects: ['service', 'container'],
    severity: 'warning',
    meaning: 'Within the last 15 minutes, a container has failed to start a process or thread at its limit',
  },
  task_paused: {
    subjects: ['service'],
    severity: 'critical',
    meaning: "A task's container has been paused for 10 s, and not by a backup. It gets no requests",
  },
  update_paused: {
    subjects: ['service'],
    severity: 'warning',
    meaning: 'An update or a rollback has failed',
  },
  image_available: {
    subjects: ['stack'],
    severity: 'warning',
    isPast: true,
    isNotice: true,
    meaning: 'The tag of an image of a project with [`updates: notify`](updates.md) has moved. It is one message',
    onlyIn: 'alerts',
  },
  image_updated: {
    subjects: ['stack'],
    severity: 'warning',
    isPast: true,
    isNotice: true,
    meaning: 'A [scheduled update](updates.md#scheduled-updates) has succeeded. It is one message',
    onlyIn: 'alerts',
  },
  image_update_failed: {
    subjects: ['stack'],
    severity: 'warning',
    isPast: true,
    isNotice: true,
    meaning:
      'A [scheduled update](updates.md#scheduled-updates) has failed or was skipped, or the checks of a tag have failed for a day. It is one message',
    onlyIn: 'alerts',
  },
  deploy_stopped: {
    subjects: ['stack'],
    severity: 'warning',
    isPast: true,
    meaning:
      'A project was deployed while it was [stopped](project-commands.md#a-stopped-project), and is still stopped 15 minutes later. It is one message',
    onlyIn: 'alerts',
  },
  deploy_removed: {
    subjects: ['stack'],
    severity: 'warning',
    isPast: true,
    meaning:
      "A deploy or rollback has [removed](project-record.md#removals) a project's backups, standby, domain, access rule or mount of data. It is one message",
    onlyIn: 'alerts',
  },
  deploy_failed: {
    subjects: ['stack'],
    severity: 'warning',
    isPast: true,
    meaning: 'A deploy has failed, and a rollback has followed. It is one message, sent when the rollback has ended',
    onlyIn: 'alerts',
  },
  release_failing: {
    subjects: ['service'],
    severity: 'critical',
    meaning:
      'Its current version [fails clearly more requests](release-errors.md) than earlier ones, or than its `shoal.domain.max-error-rate` allows',
  },
  release_rolled_back: {
    subjects: ['stack'],
    severity: 'warning',
    isPast: true,
    meaning:
      'A release has failed soon after its deploy, and was [rolled back automatically](release-errors.md#automatic-rollback-after-a-deploy). It lasts until a deploy succeeds',
  },
  update_blocked: {
    subjects: ['service'],
    severity: 'warning',
    meaning: 'An update cannot continue, for example because its new tasks fit on no node',
  },
  job_failed: {
    subjects: ['service'],
    severity: 'warning',
    meaning: 'The last scheduled run failed or was missed, or a task of another job failed and is not restarted',
  },
  job_blocked: {
    subjects: ['service'],
    severity: 'warning',
    meaning: 'A run of a scheduled job does not end, so later runs are skipped or wait, or keep replacing each other',
  },
  published_port_in_use: {
    subjects: ['service'],
    severity: 'critical',
    meaning: 'On some nodes, another program has one of its published ports',
  },
  autoscale_at_maximum: {
    subjects: ['service'],
    severity: 'warning',
    meaning: 'It has needed more than its maximum of replicas for five minutes',
  },
  label_ignored: {
    subjects: ['service', 'network', 'volume'],
    severity: 'warning',
    meaning: "One of Shoal's labels is misplaced or misspelt, or has a wrong or ambiguous value",
  },
  container_restarting: {
    subjects: ['container'],
    severity: 'critical',
    meaning: 'A container that is not a task has been restarting for 10 s',
  },
  container_unhealthy: {
    subjects: ['container'],
    severity: 'critical',
    meaning: 'A container that is not a task has been unhealthy for 10 s',
  },
  container_dead: {
    subjects: ['container'],
    severity: 'warning',
    meaning: 'On a host without a cluster, a container has the state `dead`',
    onlyIn: 'hostStatus',
  },
  network_nearly_full: {
    subjects: ['network'],
    severity: 'warning',
    meaning: 'More than 90 % of its addresses are in use',
  },
  gateway_missing: {
    subjects: ['swarm'],
    severity: 'warning',
    criticalIf: 'a service has a domain',
    meaning:
      'Domains are not served: the gateway is not enabled, waits for a published port, or no node meets its constraints',
    isPublic: true,
  },
  gateway_not_serving: {
    subjects: ['node'],
    severity: 'critical',
    meaning: 'A gateway does not serve, for example because HAProxy is missing or a port is in use',
    isPublic: true,
  },
  gateway_address_missing: {
    subjects: ['node'],
    severity: 'warning',
    meaning: 'A gateway has no known public address, so the [address job](address-jobs.md) does not publish it',
    isPublic: true,
  },
  address_job_failed: {
    subjects: ['service'],
    severity: 'warning',
    criticalIf: 'it has an address to withdraw',
    meaning:
      'An [address job](address-jobs.md) has failed, timed out or found no node. It is retried until it succeeds',
  },
  gateway_node_unconfirmed: {
    subjects: ['node'],
    severity: 'warning',
    meaning: "A worker meets the gateway's constraints by its own report, but did not when they were set",
    isPublic: true,
  },
  gateway_cannot_hold: {
    subjects: ['node'],
    severity: 'warning',
    meaning: 'It ignores `shoal.domain.hold`, since its Shoal is older or its HAProxy was built without Lua',
  },
  gateway_ignores_options: {
    subjects: ['node'],
    severity: 'warning',
    meaning:
      'It ignores response headers, redirects, rate limits or maintenance mode, since its Shoal is older or its HAProxy was built without Lua',
  },
  stack_in_maintenance: {
    subjects: ['stack'],
    severity: 'warning',
    meaning: 'Its visitors get status 503, since its [maintenance mode](gateway.md#maintenance-mode) is on',
  },
  dns_credentials_failed: {
    subjects: ['swarm'],
    severity: 'warning',
    meaning:
      "lego cannot create a record with the new version of the DNS provider's secret, so renewals by DNS-01 will fail. The test is repeated every ten minutes",
  },
  lego_unusable: {
    subjects: ['node'],
    severity: 'warning',
    meaning:
      'A manager lacks lego or the DNS provider, so it cannot order certificates by DNS-01 when it is the leader',
  },
  domain_label_invalid: {
    subjects: ['service'],
    severity: 'warning',
    criticalIf: 'a domain is not served',
    meaning: 'One of its domains is not served, or its error page is not used',
  },
  domain_failing: {
    subjects: ['domain'],
    severity: 'critical',
    isOutage: true,
    meaning:
      'A quarter or more of its responses have a status 5xx, it answers no request, its `shoal.domain.check` fails, or a [hold](holds.md) lasts over 15 s',
  },
  domain_dns_stale: {
    subjects: ['domain'],
    severity: 'critical',
    isOutage: true,
    meaning: 'It used to resolve to a gateway, and now [resolves only to former gateways](gateway.md#dns-records)',
  },
  certificate_failed: {
    subjects: ['domain'],
    severity: 'warning',
    criticalIf: 'the domain has no certificate',
    meaning: 'It gets no certificate, or no new one',
  },
  certificate_expiring: {
    subjects: ['domain'],
    severity: 'warning',
    criticalIf: 'it has expired',
    meaning: 'Its certificate is about to expire, or has expired',
  },
  user_expiring: {
    subjects: ['user'],
    severity: 'warning',
    meaning: 'The user expires within 14 days, or has expired',
  },
  user_disabled: {
    subjects: ['user'],
    severity: 'warning',
    meaning: 'A restore of the swarm has disabled the user',
  },
  volume_unavailable: {
    subjects: ['volume'],
    severity: 'warning',
    meaning: 'Tasks cannot use it, for example because its home is down',
    remedy:
      'Start that host. If it is lost, run `shoal volume failover VOLUME` with a standby, `shoal volume restore --force VOLUME` with a backup, or else `shoal volume abandon VOLUME`. The first two lose the latest writes, and the last all data, of all members of a group',
  },
  volume_data_left_behind: {
    subjects: ['volume'],
    severity: 'critical',
    meaning: 'A task has moved to another node, and its data has not',
  },
  volume_unknown_copy: {
    subjects: ['volume'],
    severity: 'warning',
    meaning: 'A node has data of it that tasks do not use, from another swarm or from before a swarm restore',
  },
  volume_without_home: {
    subjects: ['volume'],
    severity: 'warning',
    meaning: 'It lacks the home that its label asks for',
  },
  volume_nearly_full: {
    subjects: ['volume'],
    severity: 'warning',
    criticalIf: '95 % are used',
    meaning: '80 % of its `shoal.size` are used, or 80 % of the space for its metadata, which cannot grow',
  },
  volume_slow: {
    subjects: ['volume'],
    severity: 'warning',
    meaning:
      'Its writers have [waited](volumes.md#pauses) for 2 s or more in 5 of the last 15 minutes. It ends after 15 minutes without such a pause',
    remedy:
      "Raise its size, which leaves btrfs more space for metadata. If that does not help, check the load of the host's disk, or move the volume to a faster one",
  },
  volume_files_outdated: {
    subjects: ['volume'],
    severity: 'warning',
    meaning:
      "The volume of a project's path has other files than the stack's revision, as after a restore or a failover",
  },
  restore_points_missing: {
    subjects: ['volume'],
    severity: 'warning',
    meaning: 'It has `shoal.restore-points`, but gets no new ones: it is 78 % full, or the last snapshot has failed',
  },
  volume_not_reserved: {
    subjects: ['volume'],
    severity: 'warning',
    meaning:
      'Its home or its standby has not reserved its `shoal.size`, so a full disk there would cause I/O errors in it',
    remedy:
      'Free space on that host. A copy-on-write file on btrfs has to be [converted](volumes.md#convert-sized-volumes-on-btrfs)',
  },
  volume_mount_failed: {
    subjects: ['volume'],
    severity: 'critical',
    meaning: 'The file system of a volume with `shoal.size` does not mount, or has become read-only',
  },
  volume_size_mismatch: {
    subjects: ['volume'],
    severity: 'warning',
    meaning: 'It does not have the size in its `shoal.size`: it has to be converted, or could not grow',
  },
  volume_group_mismatch: {
    subjects: ['volume'],
    severity: 'warning',
    meaning: 'It is not in the group that its `shoal.group` names, or the members of a group disagree on a label',
  },
  operation_overdue: {
    subjects: ['stack', 'volume'],
    severity: 'warning',
    criticalIf: 'the stack is closed to clients',
    meaning:
      'A stage of a rehearsed deploy, a scheduled update or a scheduled backup has passed its [deadline](rehearsals.md#deadlines)',
  },
  data_release_mismatch: {
    subjects: ['stack'],
    severity: 'warning',
    meaning:
      'A project runs on the [data of another release](project-rollbacks.md#data-of-another-release), as after a failover or the rollback of a failed deploy, or a job has failed on its data in a rolling update. Its scheduled updates wait',
  },
  undo_failed: {
    subjects: ['stack'],
    severity: 'critical',
    meaning:
      'A rehearsed deploy has failed, and its data [cannot be restored](rehearsals.md#if-the-data-cannot-be-restored). The stack stays closed',
  },
  copy_incomplete: {
    subjects: ['stack'],
    severity: 'warning',
    meaning: 'A [sealed copy](copies.md) has no services, or its removal cannot go on',
  },
  project_node_missing: {
    subjects: ['stack'],
    severity: 'critical',
    meaning:
      "The node with a project's [absolute paths](projects.md#absolute-paths) has left, or since a rebuild no node meets a service's constraints",
    remedy:
      'Put the files on another node, and run `shoal node update --label-add shoal.replaces=NAME NODE`. For constraints, label a node or change them',
  },
  env_pending: {
    subjects: ['stack'],
    severity: 'warning',
    meaning: "A project's [stored variables](env.md) differ from those that it runs with, so a deploy is due",
  },
  protection_pending: {
    subjects: ['stack'],
    severity: 'warning',
    meaning:
      "A project's standby or automatic failover has [waited for hosts](protect.md#what-the-swarm-needs), and now waits for a deploy",
  },
  protection_lost: {
    subjects: ['volume'],
    severity: 'critical',
    meaning:
      'It has less [protection](failover.md#protection) than its labels ask for: it has no usable standby, or would not fail over automatically',
  },
  standby_behind: {
    subjects: ['volume'],
    severity: 'warning',
    meaning:
      'Its [standby](standby.md) is down, cannot get its first snapshot, has none from the last minute and the last three intervals, or is too far behind for an automatic failover',
  },
  standby_missing: {
    subjects: ['volume'],
    severity: 'warning',
    meaning: 'No node can be its standby, or the standby could not run its tasks',
  },
  volume_failed_over: {
    isPast: true,
    subjects: ['volume'],
    severity: 'critical',
    meaning: 'Its standby has taken over in the last 15 minutes. The message has the bound on the lost writes',
  },
  volume_deleted: {
    isPast: true,
    subjects: ['volume'],
    severity: 'warning',
    meaning: 'A volume that had backups, restore points or a standby was deleted. It is one message',
    onlyIn: 'alerts',
  },
  volume_newer_copy: {
    subjects: ['volume'],
    severity: 'warning',
    meaning: "A worker that is not its home reports a newer copy. Tasks go on using the home's",
  },
  failover_unarmed: {
    subjects: ['volume'],
    severity: 'warning',
    meaning: 'It has `shoal.failover.max-loss`, but would not fail over now',
  },
  failover_not_lossless: {
    subjects: ['volume'],
    severity: 'warning',
    meaning:
      'A failover could lose acknowledged writes: its standby has been too slow for [writes to wait](failover.md#lossless-failover) for five minutes in all, or has not heard a gateway for a minute. It ends ten minutes after the standby was last too slow',
  },
  failover_refused: {
    subjects: ['volume'],
    severity: 'critical',
    meaning: 'Its home has failed, and the standby does not take over, usually because it may lack too many writes',
  },
  backup_failed: {
    subjects: ['volume', 'swarm'],
    severity: 'warning',
    meaning: 'The last backup has failed',
  },
  backup_overdue: {
    subjects: ['volume', 'swarm'],
    severity: 'warning',
    meaning: 'A scheduled backup is 15 minutes late',
  },
  backup_downtime: {
    subjects: ['service'],
    severity: 'warning',
    criticalIf: 'no other task of the service gets requests',
    isOutage: true,
    meaning:
      'A backup has kept a task paused, stopped or starting for a minute longer than `shoal.backup.max-pause`, or than three times its last pause',
  },
  backup_blocked: {
    subjects: ['volume'],
    severity: 'warning',
    meaning: 'A backup has waited for five minutes, since its pause would take a service below `shoal.min-available`',
  },
  backup_misconfigured: {
    subjects: ['volume', 'swarm'],
    severity: 'warning',
    meaning: 'A backup label is invalid, or there is no target to write to',
  },
  backup_unconfirmed: {
    subjects: ['node'],
    severity: 'warning',
    meaning: 'A volume was created with a backup schedule on this worker',
    remedy: 'If you have set it, confirm it with `shoal backup run --node NODE VOLUME`',
  },
  backup_retention_failed: {
    subjects: ['volume', 'swarm'],
    severity: 'warning',
    meaning: 'A backup has succeeded, but old ones could not be removed',
  },
  backup_damaged: {
    subjects: ['volume', 'swarm'],
    severity: 'warning',
    criticalIf: 'the latest backup may be affected',
    meaning: 'A backup target has lost or corrupted files. No backups expire in that repository until it is repaired',
  },
  backup_lost: {
    subjects: ['volume'],
    severity: 'critical',
    meaning: 'All backups of a volume have disappeared from their target, or were removed because of damage',
  },
  backup_verification_failed: {
    subjects: ['volume', 'swarm'],
    severity: 'warning',
    meaning: 'A backup has not passed its verification',
  },
  backup_shrunk: {
    subjects: ['volume'],
    severity: 'critical',
    meaning: 'A backup is much smaller than the one before it, which is now pinned',
  },
  backup_unreliable: {
    subjects: ['volume'],
    severity: 'warning',
    meaning: 'A backup has succeeded, but may lack data',
  },
  dump_failed: {
    subjects: ['volume'],
    severity: 'warning',
    meaning: "A group's last backup has its files, but the [dump](dumps.md) of a service has failed or shrunk",
  },
  image_backup_failed: {
    subjects: ['swarm'],
    severity: 'warning',
    meaning: 'An image that a service needs is not backed up',
  },
  restore_failed: {
    subjects: ['volume'],
    severity: 'critical',
    meaning: "A restore has failed. After a failed restore command, the volume's tasks get no traffic",
  },
  restore_waiting: {
    subjects: ['volume'],
    severity: 'critical',
    meaning: 'No node meets the placement of its services, or the restore command has not finished after two minutes',
  },
} satisfies Record<string, ProblemDefinition>

/** The kind of a problem. A kind is never renamed, since it is a metric label and a field of alerts. */
export type ProblemKind = keyof typeof DEFINITIONS

export const PROBLEMS: Readonly<Record<ProblemKind, ProblemDefinition>> = DEFINITIONS
export const PROBLEM_KINDS = Object.keys(PROBLEMS) as readonly ProblemKind[]

export function severityOf(problem: { readonly kind: ProblemKind; readonly isCritical?: boolean }): Severity {
  const { severity, criticalIf } = PROBLEMS[problem.kind]
  return criticalIf && problem.isCritical ? 'critical' : severity
}
