"""Seeded histories of a database under change data capture, and the judge of their copies.

A history is DML, DDL, administration and faults. After it, each target must equal the source, and every statement of
the application must have succeeded. An operator may first do what the source's status advises, and nothing
else, if `remedies.is_warranted` agrees that the connector could not help itself.

    python -m tests.harness.histories --help

| module | job |
|---|---|
| `history` | steps and settings as values, and their text |
| `generator`, `steps` | the choice of settings and steps from a seed; the kinds of steps |
| `servers`, `databases`, `capture` | one server for each release; a database and its plain driver; its connector |
| `tasks`, `sinks`, `clock`, `topics` | tasks in this process, their clock, and their records in partitions |
| `decoding`, `targets`, `comparison` | a topic read without Ottla's converters; the sinks' recipes; equal rows |
| `constraints` | the foreign keys and case-insensitive keys of a JDBC target |
| `remedies` | the remedies that a status advises |
| `run`, `outcome`, `shrinking` | one history from start to verdict, and a shorter one with the same verdict |
| `deployed` | one history through `ottla start` |
"""
