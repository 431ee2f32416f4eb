# For `promtool test rules`: what several managers report is one alert.
rule_files: [../../packaging/monitoring/alert-rules.yml]
evaluation_interval: 15s
tests:
  - interval: 15s
    input_series:
      - series: shoal_cluster_has_leader{job="a",instance="m1"}
        values: 1x8 0x8 stale
      - series: shoal_cluster_has_leader{job="a",instance="m2"}
        values: 0x8 stale
      - series: shoal_problem_start_timestamp_seconds{job="a",instance="m1",kind="node_down",type="node",name="m3"}
        values: 1x8 stale
      - series: shoal_problem_start_timestamp_seconds{job="a",instance="m2",kind="node_down",type="node",name="m3"}
        values: 2x8 stale
      - series: shoal_problem_start_timestamp_seconds{job="a",instance="m1",kind="manager_unreachable",type="node",name="m3"}
        values: 1x8 stale
      - series: shoal_problem_start_timestamp_seconds{job="a",instance="m1",kind="crash_loop",type="service",name="web"}
        values: 1x8 stale
      - series: shoal_problem_start_timestamp_seconds{job="a",instance="m1",kind="job_failed",type="service",name="report"}
        values: 1x8 stale
      # These two must add no alert.
      - series: shoal_problem_start_timestamp_seconds{job="a",instance="m1",kind="node_down",type="node",name="rebooting"}
        values: 1x8 stale
      - series: shoal_problem_handled{job="a",instance="m1",kind="node_down",type="node",name="rebooting"}
        values: 1x100
      - series: shoal_problem_start_timestamp_seconds{job="a",instance="m1",kind="standby_missing",type="volume",name="converting"}
        values: 1x8 stale
      - series: shoal_problem_handled{job="a",instance="m1",kind="standby_missing",type="volume",name="converting"}
        values: 1x100
      - series: shoal_problem_start_timestamp_seconds{job="a",instance="m1",kind="disk_nearly_full",type="node",name="w1"}
        values: 1x8 stale
      - series: shoal_problem_start_timestamp_seconds{job="a",instance="m1",kind="commits_failing",type="swarm",name=""}
        values: 1x8 stale
    promql_expr_test:
      - expr: count by (alertname, name) (ALERTS{alertstate="firing"})
        eval_time: 15s
        exp_samples: []
      - expr: count by (alertname, name) (ALERTS{alertstate="firing"})
        eval_time: 90s
        exp_samples:
          - { labels: '{alertname="ShoalNodeDown",name="m3"}', value: 1 }
          - { labels: '{alertname="ShoalCrashLoop",name="web"}', value: 1 }
          - { labels: '{alertname="ShoalProblem",name="report"}', value: 1 }
          - { labels: '{alertname="ShoalDiskNearlyFull",name="w1"}', value: 1 }
          - { labels: '{alertname="ShoalCommitsFailing"}', value: 1 }
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - { labels: '{alertname="ShoalQuorumLost"}', value: 1 }
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="ShoalManagersNotScraped"}', value: 1 }
