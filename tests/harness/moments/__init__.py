"""Generated histories of a shop and its operator, restored at the quiet moment after each step.

The operator adds partitions, deletes records, and deletes and recreates topics. A query sums the orders through a
repartition topic that it trims, a second query reads those totals, and a billing job copies timestamps. `harness.bank`
has real queries and faults, but only a few moments.

| module | job |
|---|---|
| `history` | performs the steps on a cluster, and keeps a model of it for each moment |
| `restored` | reads a restored directory |
| `rules` | compares the two, without any code of `ottla.backup` |
"""
