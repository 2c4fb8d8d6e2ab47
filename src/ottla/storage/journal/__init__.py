"""The journal of a log directory: one sync makes the small appends of many logs durable (decision 0104).

A batch is written to its segment as always. A flush then copies the new bytes of all its logs into the journal, and
syncs only that file. The segments are synced later. After a power cut, the bytes are copied back before any log is
opened.

An entry says: "the segment with this token has these bytes at this position". A segment has its token only for as long
as it is only appended to (``link``). So an entry is either true or ignored, and entries may be replayed in any order,
any number of times.

``files`` has the format, ``writer`` fills and recycles the files, and ``replay`` reads them at start.
"""
