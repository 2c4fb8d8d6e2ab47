"""Subjects, versions, schema ids and settings, and their records in the topic `_schemas`."""
