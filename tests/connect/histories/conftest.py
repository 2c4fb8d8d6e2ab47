from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from harness.histories.clock import SkippingClock
    from harness.histories.servers import Servers


@pytest.fixture(scope="module")
def servers() -> Iterator[Servers]:
    from harness.histories.servers import Servers

    with Servers() as shared:
        yield shared


@pytest.fixture
def clock() -> Iterator[SkippingClock]:
    from harness.histories.clock import skipping_clock

    with skipping_clock() as skipping:
        yield skipping
