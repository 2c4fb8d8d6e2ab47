"""examples/shop on three secured brokers under faults, compared with an independent computation.

Nobody intervenes except to end a fault. `ottla cluster health` must name each lasting fault, and be clean after it.

    python -m tests.harness.shop --help

| module | job |
|---|---|
| `program`, `logins`, `cluster` | a long-running command; the users; the nodes and their services |
| `application`, `permissions.toml` | the example's database, manifest, workers and backup; their ACLs |
| `workload`, `journal` | the traffic; its record |
| `oracle`, `results` | the results that a journal must have; those that the shop has |
| `faults` | kills, migrations, a changed query, a full disk, an added and removed broker |
| `health`, `resources`, `cleanup` | `ottla cluster health`; memory, descriptors and disk space; short segments |
| `restore` | the same comparison in a cluster that is restored to a moment between two faults |
| `run` | all of that for one seed |
"""
