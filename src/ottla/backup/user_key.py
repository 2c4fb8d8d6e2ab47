"""Reads the key of an encrypted backup from a file, or from a config provider.

No message has a path or a value: a user may have given the key itself by mistake.
"""

from contextlib import suppress
from typing import Final

from ottla.runtime.config_sources.providers import FILE_BYTES_MAX, ConfigProviders, stray_keys
from ottla.settings.errors import SettingError
from ottla.settings.properties import decode_marked, decode_text, parse_properties
from ottla.settings.references import PROVIDERS

KEY_SETTING: Final = "encryption.key"


def key_from_file(path: str) -> bytes:
    """Return the text or the bytes of a file, which may be a pipe. Raises ``ValueError``."""
    data = _read(path)
    with suppress(UnicodeDecodeError):
        return _normalized(decode_marked(data))
    return data


def key_from_config(path: str) -> bytes:
    """Return ``encryption.key`` of a properties file, with its references resolved. Raises ``ValueError``."""
    try:
        settings = parse_properties(decode_text(_read(path)))
    except SettingError as error:
        raise ValueError(error.reason) from None
    others = {name for name in settings if not name.startswith(PROVIDERS)}
    if others != {KEY_SETTING} or stray_keys(settings):
        raise ValueError(f"the file must have {KEY_SETTING}, and besides that only {PROVIDERS} and their settings")
    return _normalized(ConfigProviders(settings).resolved({KEY_SETTING: settings[KEY_SETTING]})[KEY_SETTING])


def _read(path: str) -> bytes:
    try:
        with open(path, "rb") as file:
            data = file.read(FILE_BYTES_MAX + 1)
    except OSError as error:
        raise ValueError(f"the file cannot be read: {error.strerror}") from None
    if len(data) > FILE_BYTES_MAX:
        raise ValueError(f"the file is larger than {FILE_BYTES_MAX} bytes")
    return data


def _normalized(text: str) -> bytes:
    """Remove what editors and secret stores add or change, so that the same text is the same key everywhere."""
    key = text.removeprefix("\ufeff").replace("\r\n", "\n").strip(" \t\r\n")
    if not key:
        raise ValueError("the key is empty")
    return key.encode(errors="surrogateescape")
