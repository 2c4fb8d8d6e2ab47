"""Reads the topic `orders` with ADBC and with Polars, and writes the pickled results.

It is a process of its own, because a call that holds the GIL would block the gateway in the test's process.
"""

import pickle
import sys

import polars
from adbc_driver_postgresql import dbapi

url, *columns = sys.argv[1:]
results = {}
with dbapi.connect(url) as connection, connection.cursor() as cursor:
    cursor.execute(f"SELECT {', '.join(columns)} FROM orders;")
    results["adbc"] = cursor.fetch_arrow_table().to_pylist()
    cursor.execute("SELECT _key FROM orders WHERE id > $1", [1])
    results["parameter"] = cursor.fetchall()
    results["schema"] = connection.adbc_get_table_schema("orders", db_schema_filter="latest").names
    [database] = connection.adbc_get_objects(db_schema_filter="public").read_all().to_pylist()
    [schema] = database["catalog_db_schemas"]
    results["tables"] = {table["table_name"]: len(table["table_columns"]) for table in schema["db_schema_tables"]}
# connectorx holds only 28 digits of a decimal.
columns[columns.index("price")] = "1.25 AS price"
results["polars"] = polars.read_database_uri(f"SELECT {', '.join(columns)} FROM orders", url).to_dicts()
results["csv"] = polars.read_database_uri("SELECT id, note FROM orders", url, protocol="csv").rows()
pickle.dump(results, sys.stdout.buffer)
