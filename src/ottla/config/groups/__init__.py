"""The settings that apply to one group: the broker's, overridden by the group's own."""
