# Faults that no server can be brought to in a few seconds, for `promtool test rules`. `make suite NAME=monitoring` makes all others.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: a replica is fenced, and is not replaced
    interval: 1m
    input_series:
      - {series: 'chronik_replicas_fenced{job="chronik", instance="h1"}', values: '0x5 1x30'}
      - {series: 'chronik_replicas_fenced{job="chronik", instance="h2"}', values: '0x35'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 14m
        exp_samples: []
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 17m
        exp_samples: [{labels: '{alertname="ChronikReplicaFenced", instance="h1"}', value: 1}]
  - name: the metadata's leader is a new node that Prometheus does not know
    interval: 1m
    input_series:
      - {series: 'chronik_metadata_led{job="chronik", instance="h1"}', values: '0x10'}
      - {series: 'chronik_metadata_leader_known{job="chronik", instance="h1"}', values: '1x10'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: []
  - name: voters and replicas stay crowded in one rack
    interval: 1m
    input_series:
      - {series: 'chronik_metadata_needs_rack{job="chronik", instance="h1", needed_rack="a"}', values: '1x40'}
      - {series: 'chronik_metadata_needs_rack{job="chronik", instance="h1", needed_rack="b"}', values: '1x5 0x35'}
      - {series: 'chronik_partitions_needing_rack{job="chronik", instance="h1", needed_rack="a"}', values: '7x40'}
      - {series: 'chronik_partitions_needing_rack{job="chronik", instance="h2", needed_rack="a"}', values: '7x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 29m
        exp_samples: []
      - expr: count by (alertname, needed_rack, stops) (ALERTS{alertstate="firing"})
        eval_time: 32m
        exp_samples:
          - {labels: '{alertname="ChronikRackLossWouldStopClients", needed_rack="a", stops="metadata"}', value: 1}
          - {labels: '{alertname="ChronikRackLossWouldStopClients", needed_rack="a", stops="partitions"}', value: 1}
  - name: a share group drops one job
    interval: 1m
    input_series:
      - {series: 'chronik_share_dropped_records_total{job="chronik", instance="h1"}', values: '0x5 1x10'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples: [{labels: '{alertname="ChronikQueueDropsJobs"}', value: 1}]
  - name: a queue is stalled
    interval: 1m
    input_series:
      - {series: 'chronik_share_stalled_seconds{job="chronik", instance="h1", group="g", topic="t"}', values: '0x4 300+60x15'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 14m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 17m
        exp_samples: [{labels: '{alertname="ChronikQueueStalled"}', value: 1}]
  - name: only the groups that have stopped or are too slow raise an alert
    interval: 1m
    input_series:
      - {series: 'chronik_group_lag_records{job="chronik", instance="h1", group="poisoned", topic="t"}', values: '1x60'}
      - {series: 'chronik_group_lag_seconds{job="chronik", instance="h1", group="poisoned", topic="t"}', values: '0+60x60'}
      - {series: 'chronik_group_stalled_seconds{job="chronik", instance="h1", group="poisoned", topic="t"}', values: '0+60x60'}
      - {series: 'chronik_group_idle_seconds{job="chronik", instance="h1", group="poisoned", topic="t"}', values: '0x60'}
      - {series: 'chronik_group_lag_records{job="chronik", instance="h1", group="crashed", topic="t"}', values: '0+5000x60'}
      - {series: 'chronik_group_lag_seconds{job="chronik", instance="h1", group="crashed", topic="t"}', values: '0+60x60'}
      - {series: 'chronik_group_stalled_seconds{job="chronik", instance="h1", group="crashed", topic="t"}', values: '0+60x60'}
      - {series: 'chronik_group_idle_seconds{job="chronik", instance="h1", group="crashed", topic="t"}', values: '0+60x60'}
      - {series: 'chronik_group_lag_records{job="chronik", instance="h1", group="slow", topic="t"}', values: '0+5000x60'}
      - {series: 'chronik_group_lag_seconds{job="chronik", instance="h1", group="slow", topic="t"}', values: '0+40x60'}
      - {series: 'chronik_group_stalled_seconds{job="chronik", instance="h1", group="slow", topic="t"}', values: '0x60'}
      - {series: 'chronik_group_idle_seconds{job="chronik", instance="h1", group="slow", topic="t"}', values: '0x60'}
      - {series: 'chronik_group_lag_records{job="chronik", instance="h1", group="busy", topic="t"}', values: '50000+100x60'}
      - {series: 'chronik_group_lag_seconds{job="chronik", instance="h1", group="busy", topic="t"}', values: '10x60'}
      - {series: 'chronik_group_stalled_seconds{job="chronik", instance="h1", group="busy", topic="t"}', values: '0x60'}
      - {series: 'chronik_group_idle_seconds{job="chronik", instance="h1", group="busy", topic="t"}', values: '0x60'}
      - {series: 'chronik_group_lag_records{job="chronik", instance="h1", group="replaying", topic="t"}', values: '9000000-5000x60'}
      - {series: 'chronik_group_lag_seconds{job="chronik", instance="h1", group="replaying", topic="t"}', values: '0+60x60'}
      - {series: 'chronik_group_stalled_seconds{job="chronik", instance="h1", group="replaying", topic="t"}', values: '0x60'}
      - {series: 'chronik_group_idle_seconds{job="chronik", instance="h1", group="replaying", topic="t"}', values: '0x60'}
      - {series: 'chronik_group_lag_records{job="chronik", instance="h1", group="abandoned", topic="t"}', values: '0+5000x60'}
      - {series: 'chronik_group_lag_seconds{job="chronik", instance="h1", group="abandoned", topic="t"}', values: '0+60x60'}
      - {series: 'chronik_group_stalled_seconds{job="chronik", instance="h1", group="abandoned", topic="t"}', values: '0+60x60'}
      - {series: 'chronik_group_idle_seconds{job="chronik", instance="h1", group="abandoned", topic="t"}', values: '90000+60x60'}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 14m
        exp_samples: []
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples:
          - {labels: '{alertname="ChronikGroupStalled", group="poisoned"}', value: 1}
          - {labels: '{alertname="ChronikGroupStalled", group="crashed"}', value: 1}
          - {labels: '{alertname="ChronikGroupFallsBehind", group="slow"}', value: 1}
  - name: an alert names the owner of its topic, if it has one
    interval: 1m
    input_series:
      - {series: 'chronik_share_stalled_seconds{job="chronik", instance="h1", group="g", topic="owned"}', values: '1000x5'}
      - {series: 'chronik_share_stalled_seconds{job="chronik", instance="h1", group="g", topic="t"}', values: '1000x5'}
      - {series: 'chronik_policy_topic_info{job="chronik", instance="h2", topic="owned", prefix="o", owner="ann", description="Orders"}', values: '1x5'}
    alert_rule_test:
      - alertname: ChronikQueueStalled
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, job: chronik, group: g, topic: owned}
            exp_annotations:
              summary: Share group g finishes none of the waiting jobs in a partition of owned
              description: >-
                Its workers are down, hung or failing. chronik group describe shows the members and the partitions.
                The topic's owner is ann. Its description is: Orders
              runbook_url: &stalled https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikqueuestalled
          - exp_labels: {severity: warning, job: chronik, group: g, topic: t}
            exp_annotations:
              summary: Share group g finishes none of the waiting jobs in a partition of t
              description: Its workers are down, hung or failing. chronik group describe shows the members and the partitions.
              runbook_url: *stalled
  - name: a disk hangs
    interval: 1m
    input_series:
      - {series: 'chronik_log_stall_seconds{job="chronik", instance="h1"}', values: '0x5 30+60x10'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: [{labels: '{alertname="ChronikLogStalls"}', value: 1}]
  - name: a replica differs from the others
    interval: 1m
    input_series:
      - {series: 'chronik_divergence_unequal_total{job="chronik", instance="h1"}', values: '0x5 1x10'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: [{labels: '{alertname="ChronikReplicasDiffer"}', value: 1}]
  - name: a node has memory for few further partitions
    interval: 1m
    input_series:
      - {series: 'chronik_partitions{job="chronik", instance="h1"}', values: '800x5 950x20'}
      - {series: 'chronik_partitions_most{job="chronik", instance="h1"}', values: '1000x25'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 14m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 17m
        exp_samples: [{labels: '{alertname="ChronikPartitionsNearLimit"}', value: 1}]
  - name: there is no memory for further idempotent producers
    interval: 1m
    input_series:
      - {series: 'chronik_producers_refused_total{job="chronik", instance="h1"}', values: '0x5 1+1x10'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: [{labels: '{alertname="ChronikProducersRefused"}', value: 1}]
  - name: leftover groups fill their budget
    interval: 1m
    input_series:
      - {series: 'chronik_budget_used_ratio{job="chronik", instance="h1", budget="groups"}', values: '0.79x10 0.81x10'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 18m
        exp_samples: [{labels: '{alertname="ChronikBudgetNearLimit"}', value: 1}]
  - name: compaction does not keep up
    interval: 1m
    input_series:
      - {series: 'chronik_log_cleaner_due_partitions{job="chronik", instance="h1"}', values: '1x500'}
      - {series: 'chronik_log_cleaner_max_dirty_ratio{job="chronik", instance="h1"}', values: '0.5x60 0.95x440'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6h50m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7h10m
        exp_samples: [{labels: '{alertname="ChronikCompactionBehind"}', value: 1}]
  - name: a long queue shrinks while its leaderships move
    interval: 1m
    input_series:
      - {series: 'chronik_share_lag_records{job="chronik", instance="h1", group="g", topic="t"}', values: '9000-10x9 stale'}
      - {series: 'chronik_share_lag_records{job="chronik", instance="h2", group="g", topic="t"}', values: '9000-10x9 17800-20x20'}
      - {series: 'chronik_share_scheduled_records{job="chronik", instance="h1", group="g", topic="t"}', values: '0x9 stale'}
      - {series: 'chronik_share_scheduled_records{job="chronik", instance="h2", group="g", topic="t"}', values: '0x30'}
    promql_expr_test:
      - expr: ALERTS
        eval_time: 15m
        exp_samples: []
  - name: a mirror has failed
    interval: 1m
    input_series:
      - {series: 'chronik_link_lag_seconds{job="chronik", instance="h1", link="old"}', values: '0+60x20'}
      - {series: 'chronik_link_failed_partitions{job="chronik", instance="h1", link="old"}', values: '1x20'}
      - {series: 'chronik_link_problems{job="chronik", instance="h1", link="old"}', values: '0x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="ChronikLinkLags"}', value: 1}
          - {labels: '{alertname="ChronikLinkFails"}', value: 1}
  - name: the store is away
    interval: 1m
    input_series:
      - {series: 'chronik_remote_failing{job="chronik", instance="h1"}', values: '1x200'}
      - {series: 'chronik_remote_overdue_seconds{job="chronik", instance="h1"}', values: '0+60x200'}
      - {series: 'chronik_backup_age_seconds{job="chronik", instance="h1"}', values: '0+60x200'}
      - {series: 'chronik_backup_interval_seconds{job="chronik", instance="h1"}', values: '3600x200'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples: [{labels: '{alertname="ChronikBucketFails"}', value: 1}]
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 190m
        exp_samples:
          - {labels: '{alertname="ChronikBucketFails"}', value: 1}
          - {labels: '{alertname="ChronikUploadsBehind"}', value: 1}
          - {labels: '{alertname="ChronikBackupOld"}', value: 1}
  - name: remote replication fails on one node, and is skipped by a busy and a quiet one
    interval: 1m
    input_series:
      - {series: 'chronik_remote_replication_failing{job="chronik", instance="failing"}', values: '1x60'}
      - {series: 'chronik_remote_replication_keeps_objects{job="chronik", instance="failing"}', values: '1x60'}
      - {series: 'chronik_remote_replication_bytes_total{job="chronik", instance="busy", path="direct"}', values: '0+6e8x60'}
      - {series: 'chronik_remote_replication_bytes_total{job="chronik", instance="busy", path="bucket"}', values: '0+6e8x60'}
      - {series: 'chronik_remote_replication_bytes_total{job="chronik", instance="quiet", path="direct"}', values: '0+6e7x60'}
      - {series: 'chronik_remote_replication_bytes_total{job="chronik", instance="quiet", path="bucket"}', values: '0x60'}
      - {series: 'chronik_remote_replication_bytes_total{job="chronik", instance="fine", path="direct"}', values: '0+6e8x60'}
      - {series: 'chronik_remote_replication_bytes_total{job="chronik", instance="fine", path="bucket"}', values: '0+6e10x60'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples:
          - {labels: '{alertname="ChronikRemoteReplicationBypassed", instance="failing"}', value: 1}
          - {labels: '{alertname="ChronikRemoteReplicationBypassed", instance="busy"}', value: 1}
          - {labels: '{alertname="ChronikRemoteReplicationKeepsObjects", instance="failing"}', value: 1}
  - name: a cluster that must survive a zone has no racks
    interval: 1m
    input_series:
      - {series: 'chronik_metadata_needs_rack{job="chronik", instance="h1"}', values: '1x40'}
    alert_rule_test:
      - alertname: ChronikRackLossWouldStopClients
        eval_time: 32m
        exp_alerts:
          - exp_labels: {job: chronik, severity: warning, stops: metadata}
            exp_annotations:
              summary: The loss of the zone of nodes without a rack would stop the metadata quorum
              description: >-
                The other racks have no majority of the voters or replicas. Run chronik cluster status for the topics and the suggested action.
              runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikracklosswouldstopclients
  - name: an issuer is down, and only some nodes have its keys
    interval: 1m
    input_series:
      - {series: 'chronik_oauth_issuers_failing{job="chronik", instance="new"}', values: '1x40'}
      - {series: 'chronik_oauth_issuers_without_keys{job="chronik", instance="new"}', values: '1x40'}
      - {series: 'chronik_oauth_issuers_failing{job="chronik", instance="old"}', values: '1x40'}
      - {series: 'chronik_oauth_issuers_without_keys{job="chronik", instance="old"}', values: '0x40'}
      - {series: 'chronik_oauth_issuers_failing{job="chronik", instance="starting"}', values: '1 0x39'}
      - {series: 'chronik_oauth_issuers_without_keys{job="chronik", instance="starting"}', values: '1 0x39'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples: [{labels: '{alertname="ChronikSigningKeysMissing", instance="new"}', value: 1}]
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 32m
        exp_samples:
          - {labels: '{alertname="ChronikSigningKeysMissing", instance="new"}', value: 1}
          - {labels: '{alertname="ChronikSigningKeysStale", instance="old"}', value: 1}
  - name: tables fail briefly or for good, and writers lose their cluster or die
    interval: 1m
    input_series:
      - {series: 'chronik_table_failing{job="iceberg-tables", instance="w1", topic="a", table="lake.a"}', values: '1x15'}
      - {series: 'chronik_table_failing{job="iceberg-tables", instance="w1", topic="b", table="lake.b"}', values: '1x5 0x10'}
      - {series: 'chronik_table_discovery_failing{job="iceberg-tables", instance="w1"}', values: '1 0x14'}
      - {series: 'chronik_table_discovery_failing{job="iceberg-tables", instance="w2"}', values: '1x15'}
      - {series: 'up{job="iceberg-tables", instance="w2"}', values: '1x15'}
      - {series: 'up{job="iceberg-tables", instance="w3"}', values: '0x15'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (alertname, instance, table) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="ChronikTableFails", instance="w1", table="lake.a"}', value: 1}
          - {labels: '{alertname="ChronikTableWriterDown", instance="w2"}', value: 1}
          - {labels: '{alertname="ChronikTableWriterDown", instance="w3"}', value: 1}
