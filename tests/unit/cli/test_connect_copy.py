"""What `ottla connect copy` does about an earlier or interrupted run, and about the names of other copies."""

from unittest.mock import Mock, call

import click
import pytest

from ottla.cli.connect import copies


def test_a_connector_whose_old_offsets_remain_is_deleted_again() -> None:
    worker = Mock(**{"call.side_effect": [KeyboardInterrupt, None]})
    with pytest.raises(KeyboardInterrupt):
        copies._put(worker, {"name": "shop"}, is_new=True)
    assert worker.call.call_args_list == [call("DELETE", "shop", "/offsets"), call("DELETE", "shop")]


def test_a_name_whose_topics_another_copy_would_read_is_refused() -> None:
    request = Mock()
    request.name = "shop.eu"
    with pytest.raises(click.UsageError, match="--name"):
        copies.create(Mock(), request)
