"""The rules of a recomputed result while the registry fails. Covers: sql/execution/provisioning."""

from contextlib import nullcontext
from unittest.mock import AsyncMock, Mock

import pytest

from harness.sql_log import CommandLog
from ottla.sql.errors import SqlError
from ottla.sql.execution.provisioning import check_contracts_kept


@pytest.mark.parametrize("failure", [SqlError("connection refused"), TimeoutError()])
@pytest.mark.parametrize(("old", "new"), [("AVRO", "AVRO"), ("AVRO", "JSON"), ("JSON", "JSON")])
async def test_a_registered_result_is_not_moved_unchecked(old: str, new: str, failure: Exception) -> None:
    catalog = CommandLog(f"""
        CREATE STREAM a (n INT) WITH (KAFKA_TOPIC='a', VALUE_FORMAT='{old}');
        CREATE STREAM b (n INT) WITH (KAFKA_TOPIC='b', VALUE_FORMAT='{new}');
    """).catalog
    cluster = Mock(schemas=Mock(find=AsyncMock(side_effect=failure)))
    with (
        pytest.raises(SqlError, match="the rules of the subject a-value cannot be checked")
        if old == "AVRO"
        else nullcontext()
    ):
        await check_contracts_kept(catalog.find("A"), catalog.find("B"), cluster)
