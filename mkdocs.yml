site_name: Ottla
site_description: Apache Kafka in Python
docs_dir: docs
site_dir: site
strict: true
theme:
  name: material
  # Nothing is fetched from elsewhere, neither by the build nor by readers.
  font: false
  features: [navigation.sections, content.code.copy, search.highlight]
markdown_extensions:
  - tables
  - toc: {permalink: true}
  - pymdownx.highlight
  - pymdownx.superfences
nav:
  - index.md
  - tutorial.md
  - client.md
  - schemas.md
  - csv.md
  - Services:
      - registry.md
      - connect.md
      - connect/cdc-tutorial.md
      - connect/workers.md
      - connect/teams.md
      - connect/files.md
      - connect/spooldir.md
      - connect/datagen.md
      - connect/postgres.md
      - connect/mysql.md
      - connect/change-capture.md
      - connect/jdbc-source.md
      - connect/jdbc-sink.md
      - connect/verify.md
      - connect/elasticsearch.md
      - connect/http.md
      - connect/object-stores.md
      - connect/iceberg.md
      - connect/mirror.md
      - connect/transforms.md
      - connect/converters.md
      - connect/writing-connectors.md
      - streams.md
      - streams/tutorial.md
      - streams/event-time.md
      - streams/aggregations.md
      - streams/joins.md
      - streams/windows.md
      - streams/state.md
      - streams/values.md
      - streams/queries.md
      - streams/processors.md
      - streams/operations.md
      - streams/migrating.md
      - sql.md
      - sql/tutorial.md
      - sql/statements.md
      - sql/rest.md
      - sql/functions.md
      - sql/extensions.md
      - sql/event-time.md
      - sql/differences.md
      - sql/formats.md
      - sql/user-defined-functions.md
      - console.md
      - health.md
      - monitoring.md
      - worker-processes.md
  - Security:
      - security/quick-start.md
      - security/tls.md
      - security/sasl.md
      - security/config-providers.md
      - security/acls.md
      - security/nodes.md
      - security.md
      - security/troubleshooting.md
  - How to:
      - how-to/serve-others.md
      - how-to/systemd.md
      - how-to/containers.md
      - how-to/run-a-cluster.md
      - how-to/grow-a-cluster.md
      - how-to/secure-a-cluster.md
      - how-to/tiered-storage.md
      - how-to/recover.md
      - how-to/quotas.md
      - how-to/replay.md
      - how-to/exactly-once.md
      - how-to/move-clients.md
      - how-to/pytest.md
      - how-to/testcontainers.md
      - how-to/use-a-kafka-configuration.md
      - how-to/move-to-apache.md
      - upgrading.md
      - upgrading/from-0.2.md
  - Reference:
      - Command line: cli.md
      - errors.md
      - configuration.md
      - service-settings.md
      - connector-settings.md
      - differences.md
      - durability.md
      - tiered-storage.md
      - backup.md
      - performance.md
  - Development:
      - maintaining.md
      - internals/code-index.md
      - internals/request-flows.md
      - internals/invariants.md
      - internals/glossary.md
not_in_nav: |
  /decisions/*
  /connect/settings/*
