site_name: Ottla
site_description: Apache Kafka in Python
docs_dir: docs
site_dir: site
strict: true
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
hooks: [tools/site_search.py, tools/site_tables.py]
theme:
  name: material
  # Nothing is fetched from elsewhere, neither by the build nor by readers.
  font: false
  features:
    - navigation.tabs
    - navigation.sections
    - navigation.footer
    - navigation.top
    - content.code.copy
    - search.highlight
    - search.suggest
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: teal
      accent: teal
      toggle: {icon: material/weather-night, name: Switch to the dark theme}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: teal
      accent: teal
      toggle: {icon: material/weather-sunny, name: Switch to the light theme}
extra_css: [site.css]
markdown_extensions:
  - admonition
  - tables
  - toc: {permalink: true}
  - pymdownx.highlight: {pygments_lang_class: true}
  - pymdownx.superfences
plugins:
  - search:
      # A name such as `log.dirs` is one word.
      separator: '[\s\-,:;!?=()\[\]{}"/]+|\.(?=\s|$)|&[a-z]+;'
      fields:
        title: {boost: 10}
  # The Python API reference: `::: ottla.x.Name` in a page is replaced by the signatures and docstrings of that name.
  - mkdocstrings:
      handlers:
        python:
          paths: [src]
          options:
            extensions: [tools/api_reference.py]
            docstring_style: null
            filters: ["!^_", "^__(aenter|aexit|aiter|await|call|enter|exit|getitem|iter|len)__$"]
            heading_level: 3
            inherited_members: true
            line_length: 76
            members_order: source
            merge_init_into_class: true
            separate_signature: true
            show_if_no_docstring: true
            show_root_full_path: false
            show_root_heading: true
            show_signature_annotations: true
            show_source: false
            signature_crossrefs: true
nav:
  - Start:
      - Home: index.md
      - Install: start/install.md
      - Tutorial: start/tutorial.md
      - Concepts: start/concepts.md
      - Tour: start/tour.md
      - Which tool to use: start/which-tool.md
      - Build a shop: start/shop.md
  - Test:
      - Test with pytest: testing/pytest.md
      - Outages and failover: testing/outages.md
      - Schemas, SQL, users and time: testing/services.md
      - From Testcontainers: testing/testcontainers.md
  - Clients:
      - Produce records: clients/python.md
      - Consume records: clients/consume.md
      - Exactly once: clients/exactly-once.md
      - Replay a topic: clients/replay.md
      - Work queues: clients/work-queues.md
      - Run a function as a worker: clients/work-command.md
      - Dead letters: clients/dead-letters.md
      - Delayed jobs: clients/delayed-jobs.md
      - Avro, JSON Schema, Protobuf: clients/schemas.md
      - Schema registry: clients/registry.md
      - Data contracts: clients/data-contracts.md
      - Schema validation: clients/schema-validation.md
      - Load CSV files: clients/csv.md
      - Write over HTTP: clients/http.md
      - Read over HTTP: clients/http-reading.md
      - Event sourcing: clients/event-sourcing.md
      - Erase a person's data: clients/erasure.md
      - Migrate from another client: clients/migrate.md
  - Connect:
      - First connector: connect/index.md
      - PostgreSQL: connect/postgres.md
      - MySQL and MariaDB: connect/mysql.md
      - Change events and signals: connect/change-capture.md
      - Verify a copy: connect/verify.md
      - JDBC source: connect/jdbc-source.md
      - JDBC sink: connect/jdbc-sink.md
      - Files and directories: connect/files.md
      - Mock data: connect/datagen.md
      - Object stores: connect/object-stores.md
      - Iceberg: connect/iceberg.md
      - Elasticsearch: connect/elasticsearch.md
      - HTTP: connect/http.md
      - Mirroring: connect/mirror.md
      - Transforms: connect/transforms.md
      - Converters: connect/converters.md
      - Workers: connect/workers.md
      - Teams: connect/teams.md
      - Write a connector: connect/writing-connectors.md
  - Streams:
      - First application: streams/index.md
      - Filter and transform: streams/transformations.md
      - Test a topology: streams/testing.md
      - Aggregations: streams/aggregations.md
      - Windows: streams/windows.md
      - Joins: streams/joins.md
      - Event time: streams/event-time.md
      - State and values: streams/state.md
      - Interactive queries: streams/queries.md
      - Processors: streams/processors.md
      - External systems: streams/external-systems.md
      - Errors: streams/errors.md
      - Run in production: streams/operations.md
      - From Faust, Quix or Java: streams/migrating.md
  - SQL:
      - Continuous queries:
          - First query: sql/index.md
          - Totals and windows: sql/windows.md
          - Joins in SQL: sql/joins.md
          - Top-N and duplicates: sql/extensions.md
          - Read results: sql/rest.md
          - Formats: sql/formats.md
          - Late and skipped records: sql/event-time.md
          - Script and change queries: sql/statements.md
          - Recompute results: sql/recompute.md
          - User-defined functions: sql/user-defined-functions.md
      - Topics as tables:
          - First question: analytics/index.md
          - Latest rows and joins: analytics/tables.md
          - Columns and types: analytics/types.md
          - Files and writing: analytics/command.md
          - PostgreSQL clients: analytics/postgresql.md
  - Operate:
      - One broker:
          - Configure and run: operate/run-a-broker.md
          - Use a Kafka configuration: operate/use-a-kafka-configuration.md
          - systemd: operate/systemd.md
          - Worker processes: operate/worker-processes.md
          - Serve other machines: operate/remote-clients.md
          - Docker and Compose: operate/containers.md
          - Kubernetes and Helm: operate/kubernetes.md
      - Clusters:
          - Run a cluster: operate/run-a-cluster.md
          - Maintain a cluster: operate/maintain-a-cluster.md
          - Keep a cluster balanced: operate/balance-a-cluster.md
          - Grow into a cluster: operate/grow-a-cluster.md
      - Declare a cluster in a file: operate/apply.md
      - Watch and limit:
          - Web console: operate/console.md
          - Health checks: operate/health.md
          - Prometheus and Grafana: operate/monitoring.md
          - Full disks: operate/full-disks.md
          - Quotas: operate/quotas.md
      - Keep and move data:
          - Back up and restore: operate/backup.md
          - Recover from a disaster: operate/recover.md
          - Tiered storage: operate/tiered-storage.md
          - Move from Apache Kafka: operate/move-from-apache.md
          - Move to Apache Kafka: operate/move-to-apache.md
      - Upgrade:
          - Upgrade Ottla: upgrading.md
          - From 0.4.0: upgrading/from-0.4.md
          - Older releases: upgrading/older-releases.md
  - Secure:
      - Secure in one command: security/quick-start.md
      - TLS: security/tls.md
      - SASL logins: security/sasl.md
      - ACLs: security/acls.md
      - Secrets in configurations: security/config-providers.md
      - The HTTP services: security/http-services.md
      - Single sign-on: security/single-sign-on.md
      - Two teams on a cluster: security/two-teams.md
      - Secure a running cluster: security/secure-a-cluster.md
  - Reference:
      - Guarantees and limits:
          - Broker: reference/broker.md
          - Durability: reference/durability.md
          - Python client: reference/client.md
          - Schemas and CSV: reference/registry.md
          - Event store: reference/event-store.md
          - Connect: reference/connect.md
          - Change data capture: reference/change-data-capture.md
          - Streams: reference/streams.md
          - SQL: reference/sql.md
          - Analytics: reference/analytics.md
          - Tiered storage: reference/tiered-storage.md
          - Backup: reference/backup.md
          - Manifests: reference/manifest.md
          - Security: reference/security.md
          - Metrics and health checks: reference/metrics.md
          - Test fixtures: reference/testing.md
          - Console: reference/console.md
          - REST proxy: reference/rest-proxy.md
      - Commands and settings:
          - reference/cli.md
          - reference/configuration.md
          - reference/service-settings.md
          - Connector settings: reference/connector-settings.md
          - All transforms: reference/transforms.md
          - All converters: reference/converters.md
          - reference/sql-functions.md
          - SQL REST API: reference/sql-rest.md
      - Python API:
          - Clients: reference/python/client.md
          - Formats: reference/python/formats.md
          - Testing: reference/python/testing.md
          - Streams: reference/python/streams.md
          - SQL and analytics: reference/python/analytics.md
          - Connect: reference/python/connect.md
      - Troubleshooting:
          - Error codes: reference/errors.md
          - Status messages: reference/messages.md
      - performance.md
  - Development:
      - maintaining.md
      - internals/code-index.md
      - internals/request-flows.md
      - internals/invariants.md
      - internals/glossary.md
      - Design:
          - design/architecture.md
          - design/request-path.md
          - design/storage.md
          - design/replication.md
          - design/coordinators.md
          - design/security.md
          - design/tiering-and-backup.md
          - design/clients.md
          - design/services.md
          - design/connect.md
          - design/streams.md
          - design/sql.md
not_in_nav: |
  /reference/connectors/*
  /reference/ported-programs.md
