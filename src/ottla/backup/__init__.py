"""Backups of any Kafka cluster, and their restore as a data directory (docs/design/tiering-and-backup.md#backups)."""
