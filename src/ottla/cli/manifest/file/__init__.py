"""The manifest as a TOML or YAML file."""
