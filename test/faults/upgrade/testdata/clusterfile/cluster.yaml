# The previous release applies this file. The stored directories from 0.5.0 on must match it.
cluster:
  configs:
    backup.keep: 9
topics:
  - name: feed
    partitions: 3
    configs:
      retention.ms: 30d
  - name: chain
    partitions: 3
  - name: invoices
    partitions: 3
    configs:
      confluent.value.schema.validation: true
  - name: bills
    partitions: 3
  - name: reminders
    partitions: 3
    configs:
      message.timestamp.after.max.ms: 60d
x-queue: &queue
  share.auto.offset.reset: earliest
  share.delivery.count.limit: 25
  share.record.lock.duration.ms: 2s # Ordered jobs wait this long after a crash.
groups:
  - name: billing
    configs:
      <<: *queue
      share.order: key
      share.keep.unfinished: bills:90d
  - name: reminding
    configs:
      <<: *queue
      share.delivery.delay.ms: 1h
users:
  - name: shop
    password: {file: password}
quotas:
  - user: shop
    limits: {produce: 10MiB}
