"""What every sink needs to apply change events: reading them, unchanged values, merging, and schema changes.

The modules are pure. Decision 0078 has the rules that the sinks follow.
"""
