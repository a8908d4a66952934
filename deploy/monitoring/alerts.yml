# Alerts for a Chronik cluster. docs/monitoring.md says how to use them, and docs/troubleshooting.md what each asks you to do.
# `make suite NAME=monitoring` starts servers, injects the faults, and checks that each rule fires for its fault and for nothing else.
# The Helm chart's rules.yaml adds its release's labels to every selector of up{...} and of a metric of Chronik.
groups:
  - name: chronik-availability
    rules:
      - alert: ChronikNodeDown
        expr: up{job=~".*chronik.*"} == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: 'Node {{ $labels.instance }} is down'
          description: >-
            Prometheus can't scrape the node. Check its process and the end of its log. Partitions remain available
            as long as a majority of their replicas is up.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chroniknodedown
      - alert: ChronikNoMetadataLeader
        expr: max by (job) (chronik_metadata_leader_known) < 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'Cluster {{ $labels.job }} has no metadata leader (active controller)'
          description: >-
            Topics, configs and users can't be changed, and starting nodes can't catch up. Authenticated clients are
            not served after 30 seconds. Start the nodes that are down to restore a majority of the metadata voters.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chroniknometadataleader
      - alert: ChronikPartitionsLeaderless
        expr: max by (job) (chronik_partitions_leaderless) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $value }} partitions of {{ $labels.job }} have no leader'
          description: >-
            These partitions are offline for producers and consumers. /readyz on any node lists them and the nodes
            with missing replicas. Start those nodes.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikpartitionsleaderless
      - alert: ChronikPartitionsUnderReplicated
        expr: sum by (job) (chronik_partitions_under_replicated) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} partitions of {{ $labels.job }} are under-replicated'
          description: >-
            Another failure may take them offline. /readyz on any node lists them and the nodes with missing
            replicas. Start or replace those nodes, and do not stop another node until the alert clears.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikpartitionsunderreplicated
      - alert: ChronikReplicaFenced
        expr: chronik_replicas_fenced > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value }} replicas on {{ $labels.instance }} are fenced because of corruption'
          description: >-
            The cluster replaces a fenced replica automatically if the other replicas form a majority. If it does
            not, search the node's log for "replica fenced".
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikreplicafenced
  - name: chronik-disk
    rules:
      - alert: ChronikWritesRefused
        expr: chronik_disk_writable == 0
        for: 0s
        labels:
          severity: critical
        annotations:
          summary: 'Node {{ $labels.instance }} is rejecting writes because its disk is full'
          description: >-
            Lower topic retention, delete topics or records, or grow the disk. Never delete files by hand. Writes
            resume automatically.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikwritesrefused
      - alert: ChronikDiskFillsUp
        expr: chronik_disk_free_bytes / chronik_disk_size_bytes < 0.15
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The disk of {{ $labels.instance }} has {{ $value | humanizePercentage }} left'
          description: >-
            Lower topic retention, delete topics or records, grow the disk, or reassign partitions to nodes with
            more space.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikdiskfillsup
      - alert: ChronikDiskDamagesData
        expr: increase(chronik_damage_found_total[1h]) > 0 or increase(chronik_scrub_log_damage_total[1h]) > 0
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: 'The disk of {{ $labels.instance }} has returned corrupt data'
          description: >-
            Corrupt records are repaired from other replicas, but the fault is likely to recur. Check the kernel log
            and the disk's error log, and replace the disk.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikdiskdamagesdata
      - alert: ChronikRecordsDamaged
        expr: chronik_damaged_partitions > 0
        for: 30m
        labels:
          severity: critical
        annotations:
          summary: '{{ $value }} partitions on {{ $labels.instance }} have unrepaired corrupt records'
          description: >-
            No other replica has supplied an intact copy. Start the nodes that are down. The node's log lists the
            partitions and offsets.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikrecordsdamaged
      - alert: ChronikReplicasDiffer
        expr: increase(chronik_divergence_unequal_total[1h]) > 0
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: 'Replicas on {{ $labels.instance }} have diverged from their peers'
          description: >-
            The replica that differs from the majority is repaired automatically. The log has the partition and
            offsets. Check the node's disk and memory.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikreplicasdiffer
      - alert: ChronikLogStalls
        expr: chronik_log_stall_seconds > 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'A disk write on {{ $labels.instance }} has been stalled for {{ $value }} seconds'
          description: >-
            All writes wait for the write-ahead log. Check for competing disk I/O, and check the kernel log.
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
      - alert: ChronikRackLossWouldStopClients
        expr: >-
          label_replace(max by (job, needed_rack) (chronik_metadata_needs_rack) > 0, "stops", "metadata", "", "")
          or label_replace(max by (job, needed_rack) (chronik_partitions_needing_rack) > 0, "stops", "partitions", "", "")
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: 'The loss of {{ with $labels.needed_rack }}rack {{ . }}{{ else }}the zone of nodes without a rack{{ end }} would stop {{ if eq $labels.stops "metadata" }}the metadata quorum{{ else }}{{ $value }} partitions{{ end }}'
          description: >-
            The other racks have no majority of the voters or replicas. Run chronik cluster status for the topics and the suggested action.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikracklosswouldstopclients
  - name: chronik-load
    rules:
      - alert: ChronikNodeSick
        expr: max by (job, sick_node, cause, peer) (chronik_node_sick_delay_seconds)
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.sick_node }} is degraded: its {{ $labels.cause }} {{ if $labels.peer }}to node {{ $labels.peer }} is broken{{ else }}is slow{{ end }}'
          description: >-
            {{ if not $labels.peer }}Its latency is {{ $value | humanizeDuration }}, while other nodes have
            {{ range printf "max(chronik_node_sick_others_delay_seconds{job=%q,sick_node=%q})" $labels.job $labels.sick_node | query }}{{ . | value | humanizeDuration }}{{ end }}.{{ end }}
            The other nodes serve its clients. Do not stop any of them until it recovers.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chroniknodesick
      - alert: ChronikNodeCutOff
        expr: chronik_node_cut_off > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} cannot reach a majority of the nodes'
          description: >-
            If the other nodes are running, this node is isolated by a network partition.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chroniknodecutoff
      - alert: ChronikNodeStoodStill
        expr: increase(chronik_standstill_seconds_total[10m]) > 1
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} was paused for {{ $value | humanizeDuration }}'
          description: >-
            The process was suspended or starved of CPU, and lost its leaderships. Give the machine more CPU, or
            raise --election-timeout.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chroniknodestoodstill
      - alert: ChronikLeadersChange
        expr: sum by (job) (increase(chronik_leaderships_taken_total[30m])) > 5 * (sum by (job) (chronik_partitions_led) + 1)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Cluster {{ $labels.job }} has frequent leader changes'
          description: >-
            Partitions have had more than five leaders each in half an hour. Look for crash loops, process pauses
            and unreliable network links.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikleaderschange
      - alert: ChronikPartitionsNearLimit
        expr: chronik_partitions / chronik_partitions_most > 0.9
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} is close to its partition limit'
          description: >-
            New topics beyond the limit are rejected. Add nodes, give this node more memory (--memory-limit), or
            delete topics.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikpartitionsnearlimit
      - alert: ChronikConnectionsRefused
        expr: sum by (job, instance, reason) (increase(chronik_server_connections_refused_total{reason!="stopping"}[5m])) > 0
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} is rejecting connections: {{ $labels.reason }}'
          description: >-
            Find the client that holds too many connections (chronik_server_connections_per_address_peak), or raise
            --max-connections or --max-connections-per-addr.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikconnectionsrefused
      - alert: ChronikBudgetNearLimit
        expr: chronik_budget_used_ratio >= 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} has used most of its budget for {{ $labels.budget }}'
          description: >-
            At the limit, new groups, transactional ids or producers are rejected. Run chronik cluster status, which
            names the largest holder.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikbudgetnearlimit
      - alert: ChronikProducersRefused
        expr: increase(chronik_producers_refused_total[10m]) > 0
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} is rejecting new idempotent producers'
          description: >-
            Producer state has reached its memory limit. Lower producer.id.expiration.ms, or give the node more
            memory.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikproducersrefused
      - alert: ChronikCompactionBehind
        expr: chronik_log_cleaner_due_partitions > 0 and chronik_log_cleaner_max_dirty_ratio > 0.9
        for: 6h
        labels:
          severity: warning
        annotations:
          summary: 'Log compaction on {{ $labels.instance }} is falling behind'
          description: >-
            Raise log.cleaner.io.max.bytes.per.second or log.cleaner.dedupe.buffer.size, and check the log for
            failed compactions.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikcompactionbehind
  - name: chronik-clients
    rules:
      # Both alerts leave out abandoned groups, which have had neither subscribers nor commits in the topic for a day.
      - alert: ChronikGroupStalled
        expr: >-
          max by (job, group, topic) (chronik_group_stalled_seconds) > 900
          unless min by (job, group, topic) (chronik_group_idle_seconds) > 86400
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: 'Group {{ $labels.group }} has stopped in a partition of {{ $labels.topic }} while records wait'
          description: >-
            Its consumers are down, or stuck on a record. chronik group describe shows the partition, and chronik group
            skip the record.
            {{- with printf "chronik_policy_topic_info{job=%q,topic=%q}" $labels.job $labels.topic | query }}
            {{- with first . | label "owner" }} The topic's owner is {{ . }}.{{ end }}
            {{- with first . | label "description" }} Its description is: {{ . }}{{ end }}{{ end }}
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikgroupstalled
      # A group that catches up, such as one that replays a topic, has a shrinking lag in records.
      - alert: ChronikGroupFallsBehind
        expr: >-
          max by (job, group, topic) (chronik_group_lag_seconds) > 900
          and max by (job, group, topic) (deriv(chronik_group_lag_records[15m])) > 0
          unless max by (job, group, topic) (chronik_group_stalled_seconds) > 900
          unless min by (job, group, topic) (chronik_group_idle_seconds) > 86400
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'Consumer lag of group {{ $labels.group }} on {{ $labels.topic }} is {{ $value | humanizeDuration }} and growing'
          description: >-
            Its consumers are too slow. chronik group describe shows the members and the lag of each partition.
            {{- with printf "chronik_policy_topic_info{job=%q,topic=%q}" $labels.job $labels.topic | query }}
            {{- with first . | label "owner" }} The topic's owner is {{ . }}.{{ end }}
            {{- with first . | label "description" }} Its description is: {{ . }}{{ end }}{{ end }}
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikgroupfallsbehind
      # The sum comes first, because a partition's lag goes to another node with its leadership.
      # Scheduled jobs do not count.
      - alert: ChronikQueueGrows
        expr: sum by (job, group, topic) (chronik_share_lag_records - chronik_share_scheduled_records) > 1000 and delta(sum by (job, group, topic) (chronik_share_lag_records - chronik_share_scheduled_records)[15m:]) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'The backlog of share group {{ $labels.group }} on {{ $labels.topic }} is {{ $value }} records and growing'
          description: >-
            Its consumers are down, too few, or failing to process records. chronik group describe shows the
            members.
            {{- with printf "chronik_policy_topic_info{job=%q,topic=%q}" $labels.job $labels.topic | query }}
            {{- with first . | label "owner" }} The topic's owner is {{ . }}.{{ end }}
            {{- with first . | label "description" }} Its description is: {{ . }}{{ end }}{{ end }}
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikqueuegrows
      - alert: ChronikQueueAtLimit
        expr: sum by (job, group, topic, limit) (chronik_share_limited_partitions) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'The {{ $labels.limit }} limit is blocking delivery from {{ $labels.topic }} to share group {{ $labels.group }}'
          description: >-
            Adding consumers does not help. chronik group describe lists the partitions and a suggested action.
            {{- with printf "chronik_policy_topic_info{job=%q,topic=%q}" $labels.job $labels.topic | query }}
            {{- with first . | label "owner" }} The topic's owner is {{ . }}.{{ end }}
            {{- with first . | label "description" }} Its description is: {{ . }}{{ end }}{{ end }}
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikqueueatlimit
      - alert: ChronikQueueLosesJobs
        expr: sum by (job, group, topic) (chronik_share_expiring_partitions) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'Retention will soon delete jobs of {{ $labels.topic }} that share group {{ $labels.group }} has not finished'
          description: >-
            chronik group describe lists the affected partitions and the retention config that applies.
            {{- with printf "chronik_policy_topic_info{job=%q,topic=%q}" $labels.job $labels.topic | query }}
            {{- with first . | label "owner" }} The topic's owner is {{ . }}.{{ end }}
            {{- with first . | label "description" }} Its description is: {{ . }}{{ end }}{{ end }}
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikqueuelosesjobs
      - alert: ChronikQueueDropsJobs
        expr: increase(chronik_share_dropped_records_total[15m]) > 0
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} has dropped failed jobs of a share group'
          description: >-
            The jobs were rejected or used up their attempts, and their group has no dead-letter topic. chronik cluster
            status and the node's log name the group.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikqueuedropsjobs
      - alert: ChronikQueueStalled
        expr: max by (job, group, topic) (chronik_share_stalled_seconds) > 900
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: 'Share group {{ $labels.group }} finishes none of the waiting jobs in a partition of {{ $labels.topic }}'
          description: >-
            Its workers are down, hung or failing. chronik group describe shows the members and the partitions.
            {{- with printf "chronik_policy_topic_info{job=%q,topic=%q}" $labels.job $labels.topic | query }}
            {{- with first . | label "owner" }} The topic's owner is {{ . }}.{{ end }}
            {{- with first . | label "description" }} Its description is: {{ . }}{{ end }}{{ end }}
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikqueuestalled
      - alert: ChronikDeadLettersWait
        expr: chronik_share_dead_letters_waiting > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} cannot write {{ $value }} dead-letter records'
          description: >-
            The dead-letter topic is missing, does not accept dead-letter records, or has no leader. The node's log
            has the group and the cause.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikdeadletterswait
      - alert: ChronikTransactionHangs
        expr: chronik_transactions_oldest_seconds > 900
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: 'A transaction has been open for {{ $value | humanizeDuration }}'
          description: >-
            It blocks read_committed consumers. List open transactions with chronik txn list, and abort one with
            chronik txn abort.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chroniktransactionhangs
      - alert: ChronikLinkLags
        expr: max by (job, link) (chronik_link_lag_seconds) > 300
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The link {{ $labels.link }} lags by {{ $value | humanizeDuration }}'
          description: >-
            A forced promotion would lose the records from that period. chronik link status shows the cause.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chroniklinklags
      - alert: ChronikLinkFails
        expr: max by (job, link) (chronik_link_failed_partitions + chronik_link_problems) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The link {{ $labels.link }} has a failed mirror, or another problem'
          description: >-
            Some of the source cluster's data is not being replicated. chronik link status shows the cause.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chroniklinkfails
      - alert: ChronikBucketFails
        expr: chronik_remote_failing > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Object storage operations on {{ $labels.instance }} are failing'
          description: >-
            Tiered records may be unreadable, and new records accumulate on local disks. chronik cluster status
            shows the cause.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikbucketfails
      - alert: ChronikRemoteReplicationBypassed
        # A node with little traffic skips the bucket by design, so the direct bytes must also exceed 2 MB/s.
        expr: >-
          chronik_remote_replication_failing > 0
          or (rate(chronik_remote_replication_bytes_total{path="direct"}[10m]) > 2e6)
          > ignoring (path) rate(chronik_remote_replication_bytes_total{path="bucket"}[10m]) / 4
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} replicates across zones directly, instead of through the bucket'
          description: No record is at risk, but the traffic costs money. chronik cluster status shows whether the bucket fails.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikremotereplicationbypassed
      - alert: ChronikRemoteReplicationKeepsObjects
        expr: chronik_remote_replication_keeps_objects > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: 'The objects that {{ $labels.instance }} uploads for remote replication stay in the bucket'
          description: The bucket keeps deleted objects, or deletions fail, so its cost grows with every record.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikremotereplicationkeepsobjects
      - alert: ChronikUploadsBehind
        expr: chronik_remote_overdue_seconds > 1800
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: 'Tiered storage uploads on {{ $labels.instance }} have been behind for {{ $value | humanizeDuration }}'
          description: >-
            Records awaiting upload exist only on local disks, which are filling up.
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
            chronik backup list shows why the latest backup is blocked or has failed.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikbackupold
      - alert: ChronikCertificateExpires
        expr: (chronik_certificate_expiry_timestamp_seconds or chronik_certificate_file_expiry_timestamp_seconds) - time() < 14 * 86400
        for: 0s
        labels:
          severity: warning
        annotations:
          summary: 'A certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}'
          description: >-
            Renew the certificate or its CA in {{ $labels.dir }}{{ $labels.file }}.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chronikcertificateexpires
      - alert: ChronikSigningKeysMissing
        expr: chronik_oauth_issuers_without_keys > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: 'Node {{ $labels.instance }} has no signing keys of a token issuer'
          description: >-
            The node rejects all tokens of that issuer. chronik cluster status and the node's log name the issuer and the
            cause.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chroniksigningkeysmissing
      - alert: ChronikSigningKeysStale
        expr: chronik_oauth_issuers_failing > chronik_oauth_issuers_without_keys
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.instance }} cannot refresh the signing keys of a token issuer'
          description: >-
            The node uses the last keys that it got, so it will reject tokens once the issuer rotates them. chronik cluster
            status names the issuer.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chroniksigningkeysstale
  # These are for chronik table write-all. The Helm chart knows this group by its name.
  - name: chronik-tables
    rules:
      - alert: ChronikTableFails
        expr: chronik_table_failing > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'The table {{ $labels.table }} is not being written'
          description: >-
            The records wait in the topic {{ $labels.topic }}, and are lost to the table if retention deletes them. The
            table writer's log has the cause.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chroniktablefails
      - alert: ChronikTableWriterDown
        expr: up{job="iceberg-tables"} == 0 or chronik_table_discovery_failing > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'The table writer {{ $labels.instance }} is down, or cannot reach its cluster'
          description: >-
            Its tables are not being written. Check its process and the end of its log.
          runbook_url: https://github.com/chronik-go/chronik/blob/main/docs/troubleshooting.md#chroniktablewriterdown
