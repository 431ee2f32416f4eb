# Alert rules for Prometheus. Give each cluster a job of its own, and scrape all its managers.
# Every manager reports the state of the cluster, so the rules aggregate over instances.
groups:
  - name: shoal
    rules:
      - alert: ShoalQuorumLost
        expr: max by (job) (shoal_cluster_has_leader) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: The cluster has no leader
          description: Containers keep running, but nothing is rescheduled. Start the missing managers, or run shoal swarm recover.

      - alert: ShoalManagersNotScraped
        expr: count by (job) (last_over_time(shoal_cluster_has_leader[6h])) unless count by (job) (shoal_cluster_has_leader)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: No manager reports metrics
          description: All managers are down, locked or unreachable for Prometheus.

      - alert: ShoalCommitsFailing
        expr: count by (job) (shoal_problem_start_timestamp_seconds{kind="commits_failing"})
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: The cluster has a leader, but commits no changes
          description: Containers keep running, but nothing is rescheduled. See shoal status, and the managers' disks.

      - alert: ShoalNodeDown
        expr: count by (job, name) (shoal_problem_start_timestamp_seconds{kind="node_down"} unless shoal_problem_handled == 1)
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: Node {{ $labels.name }} is down
          description: Check the host, its network and shoald.

      - alert: ShoalCrashLoop
        expr: count by (job, name) (shoal_problem_start_timestamp_seconds{kind="crash_loop"} unless shoal_problem_handled == 1)
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: Service {{ $labels.name }} is in a crash loop
          description: See shoal service logs {{ $labels.name }}.

      - alert: ShoalTasksMissing
        expr: count by (job, name) (shoal_problem_start_timestamp_seconds{kind="tasks_missing"})
        # Longer than most rolling updates.
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Service {{ $labels.name }} runs fewer tasks than it should
          description: See shoal service explain {{ $labels.name }}.

      - alert: ShoalManagerUnreachable
        expr: |
          count by (job, name) (shoal_problem_start_timestamp_seconds{kind="manager_unreachable"} unless shoal_problem_handled == 1)
          unless count by (job, name) (shoal_problem_start_timestamp_seconds{kind="node_down"})
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: The leader cannot reach {{ $labels.name }}
          description: Check that no firewall blocks its manager port.

      - alert: ShoalDiskNearlyFull
        expr: count by (job, name) (shoal_problem_start_timestamp_seconds{kind="disk_nearly_full"})
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: The disk of node {{ $labels.name }} is nearly full
          description: It is short of space or inodes. See shoal system df on that host, and run shoal system prune there.

      - alert: ShoalProblem
        expr: |
          count by (job, kind, type, name) (
            shoal_problem_start_timestamp_seconds{kind!~"quorum_lost|node_down|crash_loop|tasks_missing|manager_unreachable|commits_failing|disk_nearly_full"}
            unless shoal_problem_handled == 1
          )
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.type }} {{ $labels.name }}: {{ $labels.kind }}'
          description: shoal status shows the cause and the remedy.

      - alert: ShoalCriticalProblem
        expr: max by (job, kind, type, name) (shoal_problem_critical{kind!~"quorum_lost|commits_failing|crash_loop"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: '{{ $labels.type }} {{ $labels.name }}: {{ $labels.kind }}'
          description: Clients or data are affected. shoal status shows the cause and the remedy.

      - alert: ShoalCertificateExpiring
        # A node renews its certificate 18 days or more before it expires. Lower this with a shorter --cert-expiry.
        expr: shoal_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: The {{ $labels.type }} certificate of {{ $labels.instance }} expires in less than 7 days
          description: See the log of shoald on that host. shoal swarm ca --rotate replaces the CA certificate.

      - alert: ShoalFrequentLeaderChanges
        expr: max by (job) (increase(shoal_raft_leader_changes_total[15m])) > 4
        labels: { severity: warning }
        annotations:
          summary: The leader has changed more than four times in 15 minutes
          description: The managers are overloaded, or their disks or their network are slow.

      - alert: ShoalSlowCommits
        expr: histogram_quantile(0.99, sum by (job, le) (rate(shoal_raft_commit_duration_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Changes of the cluster take more than 500 ms
          description: Check the latency of the managers' disks and of the network between them.

      - alert: ShoalNodeMemoryHigh
        expr: shoal_node_memory_usage_bytes / shoal_node_memory_capacity_bytes > 0.95
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.node }} uses more than 95% of its memory
          description: See shoal node stats and shoal service stats.
