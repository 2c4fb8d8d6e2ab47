"""What every sink needs to apply change events: reading them, unchanged values, merging, and schema changes.

Except for ``rebuilding``, the modules are pure.
The rules that the sinks follow are in docs/design/connect.md#change-events-in-sinks.
"""
