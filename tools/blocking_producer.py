"""The methods of `ottla.client.sync.Producer` that `generate_sync_client.py` cannot derive."""

PRODUCER = {
    "__aenter__": """
def __enter__(self) -> Self:
    try:
        self.start()
    except BaseException:
        self._portal.close()
        raise
    return self
""",
    "__aexit__": """
def __exit__(BLOCK_PARAMETERS) -> None:
    self.close(flush=error is None or isinstance(error, Exception))
""",
    "start": '''
def start(self) -> None:
    """Connect; with a ``transactional_id`` take it over. ``with`` does this.

    Records that have no fate when the interpreter ends are sent then, within a few seconds; call ``close`` before.
    """
    self._portal.run(self._client.start())
    self._send_queue.flush_at_exit(self._client.flush)
''',
    "send": '''
def send(BLOCK_PARAMETERS) -> RecordMetadata:
    """Send a record and wait until it is acknowledged. Raises ``KafkaError``.

    With a ``delay_ms`` above zero, the record waits that long in a delay topic, to which the result refers. A
    running ``ShareConsumer.run`` of ``topic`` then appends it to ``topic``.
    """
    return self.send_soon(BLOCK_ARGUMENTS).result()
''',
    "send_soon": '''
def send_soon(BLOCK_PARAMETERS) -> Future[RecordMetadata]:
    """Queue a record; the future tells its fate. Waits only while the client is far behind."""
    return self._send_queue.put((BLOCK_POSITIONAL), {BLOCK_KEYWORDS})
''',
    "send_counted": "",
    "send_many": '''
def send_many(
    self,
    topic: str,
    records: Iterable[Any],
    *,
    partition: int | None = None,
    timestamp_ms: int | None = None,
) -> int:
    """Send records, given as values or as pairs ``(key, value)``, and wait; the number acknowledged.

    Raises the first error there was.
    """

    async def sent() -> int:
        return await (await self._client.send_many(topic, records, partition=partition, timestamp_ms=timestamp_ms))

    self._send_queue.wait_empty()
    return self._portal.run(sent())
''',
    "flush": '''
def flush(self, timeout_ms: float | None = None) -> None:
    """Wait until the fate of everything queued so far is known. Raises ``TimeoutError``."""
    self._send_queue.wait_empty()
    self._portal.run(self._client.flush(timeout_ms))
''',
    "close": '''
def close(self, *, flush: bool = True) -> None:
    """Send what is queued, unless ``flush`` is false, and close. What is not acknowledged by then fails.

    In a child process after ``os.fork()`` nothing happens: the producer belongs to the parent process.
    """
    if self._send_queue.forked:
        return
    try:
        if flush:
            self._send_queue.wait_empty()
        self._portal.finish(self._client.close(flush=flush))
    finally:
        self._portal.close()
        self._send_queue.drop_queued()
''',
    "commit_transaction": '''
def commit_transaction(self) -> None:
    """Make everything since its beginning visible.

    Raises ``KafkaError``. If it is not ``fatal``, abort the transaction and do all of it again; if it is, this
    producer can do nothing more: close it and make another one. That holds for ``send`` and ``send_offsets``, too.
    """
    self._send_queue.wait_empty()
    self._portal.run(self._client.commit_transaction())
''',
    "abort_transaction": '''
def abort_transaction(self) -> None:
    """Undo everything since its beginning. Raises ``KafkaError``; if it is not ``fatal``, abort again."""
    self._send_queue.wait_empty()
    self._portal.run(self._client.abort_transaction())
''',
    "transaction": '''
@contextmanager
def transaction(self) -> Iterator[Self]:
    """``with producer.transaction():`` commits at the end of the block and aborts when it raises.

    After a ``KafkaError`` that is not ``fatal`` the same may be tried again in another block.
    """
    with self._portal.context(self._client.transaction()):
        try:
            yield self
        finally:
            self._send_queue.wait_empty()
''',
}
