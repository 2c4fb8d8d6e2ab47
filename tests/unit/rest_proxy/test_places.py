"""The limits on instances and streams. Covers: rest_proxy/places."""

from contextlib import suppress

import pytest

from ottla.rest_proxy.places import Places
from ottla.rest_proxy.settings import STREAMS
from ottla.services.http import HttpError


def take_all(places: Places, user: str | None) -> int:
    before = places.used
    with suppress(HttpError):
        for _ in range(100):
            places.take(user)
    return places.used - before


def test_each_user_leaves_half_of_the_free_places() -> None:
    places = Places("streams", STREAMS, 16)
    assert [take_all(places, user) for user in "abcdef"] == [8, 4, 2, 1, 1, 0]


def test_without_authentication_all_places_can_be_taken() -> None:
    places = Places("streams", STREAMS, 16)
    assert take_all(places, None) == 16
    with pytest.raises(HttpError, match=r"event\.streams\.max"):
        places.take(None)
    places.release(None)
    assert take_all(places, None) == 1
