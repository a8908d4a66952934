# The manual as a site: `make site` builds it into site/ with Zensical, which reads this file.
# The navigation follows the index in docs/README.md.
site_name: Chronik
site_description: The manual of Chronik, a Kafka-compatible streaming server
use_directory_urls: false # Pages keep their names, so relative links in HTML work as they do on GitHub.

# The site loads nothing from other hosts. That rules out web fonts, and repo_url, with which the theme queries GitHub.
theme:
  variant: classic
  font: false
  icon:
    logo: material/book-open-variant
  features: [content.code.copy, navigation.footer, search.highlight, toc.integrate]
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: blue grey
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: blue grey

extra_css: [site.css]

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - pymdownx.tasklist
  - sane_lists
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}} # GitHub's anchors

nav:
  - Overview: README.md
  - Get started:
      - How Chronik works: how-it-works.md
      - Tutorial: tutorial.md
      - Chronik for Kafka operators: kafka-operators.md
  - Develop applications:
      - Clients: clients.md
      - Producers: producers.md
      - Consumers: consumers.md
      - Transactions: transactions.md
      - Log compaction: compaction.md
      - Queues: queues.md
      - Ordered and delayed jobs: jobs.md
      - HTTP gateway: http.md
      - Schema registry: schemas.md
      - Kafka Connect and Debezium: connect.md
      - Iceberg tables: tables.md
      - Embedding in Go: embedding.md
  - Deploy a cluster:
      - Installation: install.md
      - Starting nodes: start.md
      - Kubernetes: kubernetes.md
      - Docker Compose and Testcontainers: compose.md
      - Sizing: sizing.md
      - Availability zones: zones.md
      - Cloud cost: cost.md
      - Tiered storage: tiered.md
      - Remote replication: remote-replication.md
      - Migration from Kafka: cluster-links.md
      - Production checklist: production.md
  - Secure a cluster:
      - TLS and listeners: security.md
      - Authentication and authorization: permissions.md
      - Single sign-on: sso.md
      - Kerberos: kerberos.md
      - Quotas: quotas.md
      - Topic policies: policies.md
  - Operate a cluster:
      - Operations: operations.md
      - Upgrades: upgrade.md
      - Declarative configuration: apply.md
      - Monitoring: monitoring.md
      - Console: console.md
      - Client activity: client-activity.md
      - Troubleshooting: troubleshooting.md
      - Degraded nodes: degraded-nodes.md
      - Clocks: clocks.md
  - Back up and recover:
      - Disaster recovery: disaster-recovery.md
      - Backup and restore: backup.md
      - Offline backups: offline-backups.md
      - Topic exports: topic-exports.md
      - Quorum recovery: quorum-recovery.md
      - Data corruption: data-corruption.md
  - Reference:
      - Command line: command-line.md
      - Settings: settings.md
      - Configuration: configuration.md
      - Metrics: metrics.md
      - APIs: apis.md
      - Compatibility: compatibility.md
      - Limits: limits.md
      - Reliability: reliability.md
      - Performance: performance.md
      - Changelog: CHANGELOG.md
  - Internals:
      - Hacking: internals/hacking.md
      - Glossary: internals/glossary.md
      - Architecture: internals/architecture.md
      - Raft invariants: internals/raft.md
      - Share groups: internals/share-groups.md
      - Object storage: internals/bucket.md
      - Cluster links: internals/links.md
      - Feature rules: internals/feature-rules.md
      - Admin protocol: internals/admin-protocol.md
      - Passwords: internals/passwords.md
      - Shared limits: internals/shared-limits.md
      - Rules of operation: internals/operating-rules.md
      - Access control and tools: internals/access-and-tools.md
      - Write-ahead log format: internals/wal-format.md
      - Segment format: internals/segment-format.md
      - Group format: internals/group-format.md
      - Testing: internals/testing.md
