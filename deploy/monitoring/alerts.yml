# Alerts for a Chronik cluster. docs/monitoring.md says how to use them, and docs/troubleshooting.md what each asks you to do.
# `make monitoring` starts servers, makes the faults, and checks that each rule fires for its fault and for nothing else.
groups:
  - name: chronik-availability
    rules:
      - alert: ChronikNodeDown
        expr: up{job=~".*chronik.*"} == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: 'Node {{ $labels.instance }} does not answer'
          description: >-
            Prometheus can't read its metrics. Look at the node's process and the end of its log. Clients are
            served by the other nodes as long as a majority of each partition's replicas is there.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chroniknodedown
      - alert: ChronikNoMetadataLeader
        expr: max by (job) (chronik_metadata_leader_known) < 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'The metadata of {{ $labels.job }} have no leader'
          description: >-
            Topics, configs and users can't be changed, and nodes that start stay behind. Start the nodes that
            are down: a majority of those that vote on the metadata is needed.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chroniknometadataleader
      - alert: ChronikPartitionsLeaderless
        expr: max by (job) (chronik_partitions_leaderless) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $value }} partitions of {{ $labels.job }} have no leader'
          description: >-
            Clients can neither write nor read them. /readyz of any node names them, and the nodes whose
            replicas are missing: start those.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikpartitionsleaderless
      - alert: ChronikPartitionsUnderReplicated
        expr: sum by (job) (chronik_partitions_under_replicated) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} partitions of {{ $labels.job }} lack a replica'
          description: >-
            They are served, but the next failure may stop them. /readyz of any node names them, and the nodes
            whose replicas are missing: start those, or replace them. Do not stop another node until this is
            over.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikpartitionsunderreplicated
      - alert: ChronikReplicaFenced
        expr: chronik_replicas_fenced > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} replicas on {{ $labels.instance }} are damaged and take no part'
          description: >-
            The cluster replaces such a replica by itself if the others are a majority. If that does not happen,
            the log of the node says why (replica fenced).
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikreplicafenced
  - name: chronik-disk
    rules:
      - alert: ChronikWritesRefused
        expr: chronik_disk_writable == 0
        for: 0s
        labels:
          severity: critical
        annotations:
          summary: 'Node {{ $labels.instance }} refuses writes, because its disk is full'
          description: >-
            Lower the retention of topics, delete topics or records, or grow the disk. Never delete files by
            hand. The node takes writes again by itself.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikwritesrefused
      - alert: ChronikDiskFillsUp
        expr: chronik_disk_free_bytes / chronik_disk_size_bytes < 0.15
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The disk of {{ $labels.instance }} has {{ $value | humanizePercentage }} left'
          description: >-
            Lower the retention of topics, delete topics or records, grow the disk, or move partitions to nodes
            with more space.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikdiskfillsup
      - alert: ChronikDiskDamagesData
        expr: increase(chronik_damage_found_total[1h]) > 0 or increase(chronik_scrub_log_damage_total[1h]) > 0
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: 'The disk of {{ $labels.instance }} has returned damaged data'
          description: >-
            Damaged records are fetched again from other replicas. A disk that does this will do it again: look
            at the kernel's log and the disk's own, and replace it.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikdiskdamagesdata
      - alert: ChronikRecordsDamaged
        expr: chronik_damaged_partitions > 0
        for: 30m
        labels:
          severity: critical
        annotations:
          summary: '{{ $value }} partitions on {{ $labels.instance }} have damaged records that are not repaired'
          description: >-
            No other replica has sent them. Start the nodes that are down. The log of the node names the
            partitions and offsets.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikrecordsdamaged
      - alert: ChronikReplicasDiffer
        expr: increase(chronik_divergence_unequal_total[1h]) > 0
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: 'Replicas on {{ $labels.instance }} have differed from the others'
          description: >-
            The replica that a majority contradicts is repaired. The log names the partition and the offsets.
            Look at the disk and the memory of the node.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikreplicasdiffer
      - alert: ChronikLogStalls
        expr: chronik_log_stall_seconds > 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'The disk of {{ $labels.instance }} has not finished a write for {{ $value }} seconds'
          description: >-
            Every write waits for the log. Look for other programs that use the disk, and at the kernel's log.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chroniklogstalls
      - alert: ChronikClockSkew
        expr: abs(chronik_clock_skew_seconds) > 5
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'The clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}'
          description: >-
            Check NTP on the machine. A cluster of three or more nodes tolerates one wrong clock.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikclockskew
      - alert: ChronikClockJumped
        expr: chronik_clock_deletion_postponed_seconds > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'The clock of {{ $labels.instance }} has jumped ahead by more than a day, or the node was down that long'
          description: >-
            If the clock is wrong, correct it now. Records and committed offsets expire by the new time in {{ $value | humanizeDuration }}.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikclockjumped
  - name: chronik-load
    rules:
      - alert: ChronikNodeSick
        expr: max by (job, sick_node, cause, peer) (chronik_node_sick_delay_seconds)
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.sick_node }} is sick: its {{ $labels.cause }} {{ if $labels.peer }}to node {{ $labels.peer }} is broken{{ else }}is slow{{ end }}'
          description: >-
            {{ if not $labels.peer }}Its delay is {{ $value | humanizeDuration }}, where the others have
            {{ range printf "max(chronik_node_sick_others_delay_seconds{job=%q,sick_node=%q})" $labels.job $labels.sick_node | query }}{{ . | value | humanizeDuration }}{{ end }}.{{ end }}
            The other nodes serve its clients. Stop none of them meanwhile.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chroniknodesick
      - alert: ChronikNodeCutOff
        expr: chronik_node_cut_off > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} does not reach a majority of the nodes'
          description: >-
            If the other nodes run, the network cuts this one off from them.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chroniknodecutoff
      - alert: ChronikNodeStoodStill
        expr: increase(chronik_standstill_seconds_total[10m]) > 1
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} did not run for {{ $value | humanizeDuration }}'
          description: >-
            The process was paused, or got no CPU time, and others took its leaderships. Give the machine more
            CPU time, or set a longer --election-timeout.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chroniknodestoodstill
      - alert: ChronikLeadersChange
        expr: sum by (job) (increase(chronik_leaderships_taken_total[30m])) > 5 * (sum by (job) (chronik_partitions_led) + 1)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'The leaders of {{ $labels.job }} change again and again'
          description: >-
            Each partition has had more than five leaders in half an hour. Look for nodes that start over and
            over, that stand still, or that have a bad link.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikleaderschange
      - alert: ChronikPartitionsNearLimit
        expr: chronik_partitions / chronik_partitions_most > 0.9
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} has memory for few further partitions'
          description: >-
            Topics beyond the limit are refused. Add nodes, give this one more memory (--memory-limit), or
            delete topics.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikpartitionsnearlimit
      - alert: ChronikConnectionsRefused
        expr: sum by (job, instance, reason) (increase(chronik_server_connections_refused_total{reason!="stopping"}[5m])) > 0
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} refuses clients: {{ $labels.reason }}'
          description: >-
            Find the client with the many connections (chronik_server_connections_per_address_peak), or raise
            --max-connections or --max-connections-per-addr.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikconnectionsrefused
      - alert: ChronikProducersRefused
        expr: increase(chronik_producers_refused_total[10m]) > 0
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} refuses new idempotent producers'
          description: >-
            The memory for what is remembered of them is used up. Lower producer.id.expiration.ms, or give the
            node more memory.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikproducersrefused
      - alert: ChronikCompactionBehind
        expr: chronik_log_cleaner_due_partitions > 0 and chronik_log_cleaner_max_dirty_ratio > 0.9
        for: 6h
        labels:
          severity: warning
        annotations:
          summary: 'Compaction on {{ $labels.instance }} does not keep up'
          description: >-
            Raise log.cleaner.io.max.bytes.per.second or the memory for keys (log.cleaner.dedupe.buffer.size),
            and look in the log for compactions that fail.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikcompactionbehind
  - name: chronik-clients
    rules:
      - alert: ChronikGroupFallsBehind
        expr: max by (job, group, topic) (chronik_group_lag_records) > 1000 and max by (job, group, topic) (delta(chronik_group_lag_records[15m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'Group {{ $labels.group }} is {{ $value }} records behind the end of {{ $labels.topic }}, and falls back further'
          description: >-
            Its members are gone, stuck, or too slow. chronik group describe shows them with the lag of each
            partition.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikgroupfallsbehind
      # The sum comes first, because a partition's lag goes to another node with its leadership.
      # Jobs that wait for their time do not count. Nodes of 0.4.0 have no such series.
      - alert: ChronikQueueGrows
        expr: sum by (job, group, topic) (chronik_share_lag_records - chronik_share_scheduled_records or chronik_share_lag_records) > 1000 and delta(sum by (job, group, topic) (chronik_share_lag_records - chronik_share_scheduled_records or chronik_share_lag_records)[15m:]) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'Share group {{ $labels.group }} has {{ $value }} unfinished records in {{ $labels.topic }}, and the queue grows'
          description: >-
            Its members are gone, too few, or fail at their jobs. chronik group describe shows them.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikqueuegrows
      - alert: ChronikQueueAtLimit
        expr: sum by (job, group, topic, limit) (chronik_share_limited_partitions) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'The limit on {{ $labels.limit }} keeps jobs of {{ $labels.topic }} from share group {{ $labels.group }}'
          description: >-
            More workers do not help. chronik group describe names the partitions and the remedy.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikqueueatlimit
      - alert: ChronikQueueLosesJobs
        expr: sum by (job, group, topic) (chronik_share_expiring_partitions) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'Retention will soon delete jobs of {{ $labels.topic }} that share group {{ $labels.group }} has not finished'
          description: >-
            chronik group describe names the partitions, and the config that deletes them.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikqueuelosesjobs
      - alert: ChronikDeadLettersWait
        expr: chronik_share_dead_letters_waiting > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} cannot write {{ $value }} dead letters'
          description: >-
            Their topic is missing, does not take dead letters, or has no leader. The node's log names the group
            and the cause.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikdeadletterswait
      - alert: ChronikTransactionHangs
        expr: chronik_transactions_oldest_seconds > 900
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: 'A transaction has been open for {{ $value | humanizeDuration }}'
          description: >-
            Readers of committed records wait for it. chronik txn list shows the open ones, and chronik txn
            abort ends one.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chroniktransactionhangs
      - alert: ChronikLinkLags
        expr: max by (job, link) (chronik_link_lag_seconds) > 300
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The link {{ $labels.link }} lags by {{ $value | humanizeDuration }}'
          description: >-
            A forced promotion would lose that much. chronik link status gives the cause.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chroniklinklags
      - alert: ChronikLinkFails
        expr: max by (job, link) (chronik_link_failed_partitions + chronik_link_problems) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The link {{ $labels.link }} has a failed mirror, or another problem'
          description: >-
            Something of the source is not copied. chronik link status gives the cause.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chroniklinkfails
      - alert: ChronikBucketFails
        expr: chronik_remote_failing > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'The work of {{ $labels.instance }} in the bucket fails'
          description: >-
            Old records may be unreadable, and new ones stay on the disks. chronik cluster status gives the cause.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikbucketfails
      - alert: ChronikUploadsBehind
        expr: chronik_remote_overdue_seconds > 1800
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: 'The uploads of {{ $labels.instance }} have been behind for {{ $value | humanizeDuration }}'
          description: >-
            The records that wait are only on the nodes, whose disks fill.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikuploadsbehind
      - alert: ChronikBackupOld
        expr: >-
          max by (job) ((chronik_backup_age_seconds > 2 * chronik_backup_interval_seconds or chronik_backup_age_seconds < 0)
          and chronik_backup_interval_seconds > 0)
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'The cluster has no recent backup'
          description: >-
            chronik backup list says what the last one waits for, or why it has failed.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikbackupold
      - alert: ChronikCertificateExpires
        expr: chronik_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: 'The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}'
          description: >-
            Put a new one into {{ $labels.dir }}. The node takes it without a restart.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikcertificateexpires
