"""The settings of share groups and streams groups. They are resolved on first use, which most brokers never reach."""
