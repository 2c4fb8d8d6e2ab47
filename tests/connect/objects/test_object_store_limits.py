"""What real stores allow or limit: any text as a key, no bulk deletes, one write a second to an object.

Covers: runtime/buckets, runtime/object_store.
"""

import json
from pathlib import Path

import pytest

from harness.faulty_s3 import FaultyS3
from harness.http_stub import Reply, Request, http_stub
from harness.names import unique
from harness.s3_server import ACCESS_KEY, BUCKET, SECRET_KEY, S3Server
from ottla.connect.api import TopicPartition
from ottla.connect.connectors.objects.sink import task
from ottla.connect.testing import SinkTester
from ottla.runtime.buckets.cloud import CloudBucket
from ottla.runtime.object_store import ObjectStoreError, StoreLocation

KEYS = {"access_key_id": ACCESS_KEY, "secret_access_key": SECRET_KEY, "region": "us-east-1"}


def test_a_key_with_an_empty_segment_is_listed_and_a_delete_is_no_bulk_request(s3: S3Server) -> None:
    proxy = FaultyS3(s3.url, seed=1, failure_share=0)
    methods = []

    def respond(request: Request) -> Reply:
        """Forward to a server that verifies signatures. It cannot store the odd key itself."""
        methods.append(request.method)
        reply = proxy.respond(request)
        return Reply(reply.status, reply.body.replace(b"ODD", b"//"), reply.headers)

    with http_stub(respond) as proxy.stub:
        url = f"s3://{BUCKET}/{unique('odd')}"
        bucket = CloudBucket(StoreLocation(url=url, endpoint=proxy.stub.url, options=KEYS, retries=0))
        for name in ("in/a b+é", "in/tmpODDnotes", "in/z", "other"):
            bucket.put(name, [b"x"], 1, {})
        listed = list(bucket.list("in"))
        assert [stored.name for stored in listed] == ["in/a b+é", "in/tmp//notes", "in/z"]
        assert bucket.read(listed[0], 0, 1) == b"x"
        with pytest.raises(ObjectStoreError, match="empty segment"):
            bucket.read(listed[1], 0, 1)
        methods.clear()
        bucket.delete("other")
        assert methods == ["DELETE"]
        assert bucket.find("other") is None


def test_uploads_to_google_cloud_storage_wait_for_the_journal(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    slept: list[float] = []
    monkeypatch.setattr(task, "now_seconds", lambda: sum(slept))
    monkeypatch.setattr(task, "sleep", slept.append)
    config = {"connector.class": "GcsSinkConnector", "topics": "t", "store.url": tmp_path.as_uri()}
    config |= {"format.class": "JsonFormat", "flush.size": "1"}

    def uploaded() -> list[int]:
        return sorted(json.loads(path.read_text())["n"] for path in tmp_path.rglob("*.json"))

    with SinkTester(config) as sink:
        for number in range(3):
            sink.send("t", {"n": number})
        assert (uploaded(), sink.offsets, slept) == ([0], {TopicPartition("t", 0): 1}, [])
        slept.append(1.0)
        sink.send("t", {"n": 3})
        sink.send("t", {"n": 4})
        assert uploaded() == [0, 1, 2, 3]
        sink.flush(closing=True)
        assert (uploaded(), sink.offsets, slept) == ([0, 1, 2, 3, 4], {TopicPartition("t", 0): 5}, [1.0, 1.0])
