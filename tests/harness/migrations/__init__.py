"""The real migrations of Airflow and MLflow under live capture: `python -m tests.harness.migrations`.

`ottla connect copy` with default settings copies the application's first schema. Then each migration is applied, with
invented rows in every table. In the end every table must equal its copy, and no operator has done anything.
"""
