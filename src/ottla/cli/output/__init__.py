"""The output of commands: their rows, printed as tables, JSON or YAML."""
