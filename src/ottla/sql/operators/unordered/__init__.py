"""Tables whose changes are out of order (docs/design/streams.md#joins).

origins      which of several partitions has a key's row
rejections   the tombstones that a filtered table needs for its versions
disorder     notices the records for which a computed table lacks a version
pruning      bounds the stores of the first two
"""
