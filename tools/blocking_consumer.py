"""The methods of the blocking `Consumer` and `ShareConsumer` that `generate_sync_client.py` cannot derive.

Calls that return records or close a `Consumer` use `RecordCalls`, because they can call a rebalance listener.
"""

CONSUMER = {
    "__aexit__": """
def __exit__(BLOCK_PARAMETERS) -> None:
    self._portal.finish(self._client.__aexit__(BLOCK_ARGUMENTS), wait=self._records.wait)
""",
    "close": """
def close(BLOCK_PARAMETERS) -> None:
    BLOCK_DOCUMENTATION
    self._portal.finish(self._client.close(BLOCK_ARGUMENTS), wait=self._records.wait)
""",
    "__aiter__": """
def __iter__(self) -> Iterator[ConsumerRecord[KeyT, ValueT]]:
    BLOCK_DOCUMENTATION
    pending = self._records.pending
    while True:
        for record in self._records.run(self._client._next_records()):
            yield record
            if pending:
                # The rebalance listener is called before the next record.
                break
""",
    "batches": """
def batches(self) -> Iterator[RecordBatch]:
    BLOCK_DOCUMENTATION
    while True:
        yield self._records.run(self._client._next_batch())
""",
    "poll": """
def poll(BLOCK_PARAMETERS) -> list[RecordBatch]:
    BLOCK_DOCUMENTATION
    return self._records.run(self._client.poll(BLOCK_ARGUMENTS))
""",
    "get_many": """
def get_many(BLOCK_PARAMETERS) -> list[ConsumerRecord[KeyT, ValueT]]:
    BLOCK_DOCUMENTATION
    return self._records.run(self._client.get_many(BLOCK_ARGUMENTS))
""",
}

SHARE_CONSUMER = {
    "run": """
def run(BLOCK_PARAMETERS) -> None:
    BLOCK_DOCUMENTATION
    run_in_threads(self._portal, self._client, BLOCK_ARGUMENTS)
""",
    "__aiter__": """
def __iter__(self) -> Iterator[ShareRecord[KeyT, ValueT]]:
    BLOCK_DOCUMENTATION
    while True:
        yield self._portal.run(self._client._next_record(), interrupted=self._client._release_unseen)
""",
    "get_many": """
def get_many(BLOCK_PARAMETERS) -> list[ShareRecord[KeyT, ValueT]]:
    BLOCK_DOCUMENTATION
    return self._portal.run(self._client.get_many(BLOCK_ARGUMENTS), interrupted=self._client._release_unseen)
""",
}
