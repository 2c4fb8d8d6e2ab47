"""Settings that must differ between consumer instances. Covers: rest_proxy/settings."""

from __future__ import annotations

import pytest

from ottla.rest_proxy.settings import rest_settings


@pytest.mark.parametrize("prefix", ["", "client.", "consumer."])
def test_no_spelling_gives_all_consumers_one_static_member_id(prefix: str) -> None:
    key = f"{prefix}group.instance.id"
    with pytest.raises(ValueError, match="cannot be set for all consumers") as refused:
        rest_settings({"bootstrap.servers": "127.0.0.1:1", key: "one"})
    assert key in str(refused.value)
