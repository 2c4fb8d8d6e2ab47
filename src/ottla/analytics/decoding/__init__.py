"""The columns of a topic, and its records as Arrow arrays.

Bytes become Python values (``encodings``, ``writers``), and those become arrays (``arrays``, ``scalars``). The types
of the columns come from schemas (``subjects``, ``evolution``) and from the values themselves (``inference``).
"""

from ottla.analytics.decoding.decoder import Decoded, TopicDecoder, WiderColumnsError

__all__ = ["Decoded", "TopicDecoder", "WiderColumnsError"]
