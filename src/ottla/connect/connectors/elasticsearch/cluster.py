"""The REST calls to Elasticsearch 7 or later and to OpenSearch, and what their errors mean."""

import gzip
import re
from collections import deque
from collections.abc import Collection, Generator, Iterable, Mapping, Sequence
from contextlib import closing, suppress
from typing import Any, Final, Literal
from urllib.parse import quote

import msgspec
from msgspec import Struct

from ottla.connect.connectors.elasticsearch.actions import DataStreams
from ottla.runtime.http_client import HttpClient, Response, TransportError, is_transient

Outcome = Literal["written", "conflict", "malformed", "retriable", "failed"]
_MALFORMED: Final = re.compile(r"pars(e|ing)_exception|mapp(er|ing)_exception|illegal_argument|request_validation")
_MISCONFIGURED: Final = re.compile(r"no write index|op_type of create|pipeline with id|maximum .*shards open")
"""The server reports these as illegal arguments too, but they would fail every document."""
_IDS_PER_PAGE: Final = 5000
_REJECTED_FIELD: Final = re.compile(r"failed to parse field \[(.+?)\] of type \[")
_STORED_VERSION: Final = re.compile(r"current version \[(\d+)\] is higher or equal")


class UnavailableError(ConnectionError):
    """The cluster is unreachable or overloaded."""


class RequestError(Exception):
    """The cluster refuses a request, and no record is to blame."""


class ItemError(Struct, frozen=True):
    type: str = ""
    reason: str | None = None
    caused_by: "ItemError | None" = None

    def __str__(self) -> str:
        return f"{self.type}: {self.reason}" + (f" ({self.caused_by})" if self.caused_by else "")


class Item(Struct, frozen=True, gc=False):
    """The result of one action. A delete that finds no document has the status 404 and no error."""

    status: int
    error: ItemError | None = None

    @property
    def outcome(self) -> Outcome:
        if self.error is None:
            return "written"
        if self.status == 409:
            return "conflict"
        if is_transient(self.status):
            return "retriable"
        is_malformed = self.status in (400, 413) and _MALFORMED.search(self.error.type)
        return "malformed" if is_malformed and not _MISCONFIGURED.search(self.error.reason or "") else "failed"

    @property
    def rejected_field(self) -> str | None:
        """The field whose mapping does not take the document's value, if that is the error."""
        found = self.error and _REJECTED_FIELD.search(self.error.reason or "")
        return found[1] if found else None

    @property
    def stored_version(self) -> int | None:
        """The document's version, if the error is that the action's is not higher."""
        found = self.error and _STORED_VERSION.search(self.error.reason or "")
        return int(found[1]) if found else None


class _BulkResponse(Struct):
    items: list[dict[str, Item]]


class _Document(Struct):
    source: dict[str, msgspec.Raw] = msgspec.field(name="_source", default_factory=dict)
    error: ItemError | None = None


class _Documents(Struct):
    docs: list[_Document]


class Cluster:
    """Calls one node until that fails. Methods raise ``UnavailableError`` and ``RequestError``."""

    def __init__(self, nodes: Iterable[HttpClient], *, compress: bool) -> None:
        self._nodes = deque(nodes)
        self._compress = compress

    def bulk(self, actions: list[bytes]) -> list[Item]:
        """Return the result of each action. A request that is too large is split."""
        response = self._request("POST", "/_bulk", b"".join(actions), "application/x-ndjson")
        if response.status == 413:
            if len(actions) == 1:
                return [Item(413, ItemError("illegal_argument_exception", "the document is too large for a request"))]
            half = len(actions) // 2
            return self.bulk(actions[:half]) + self.bulk(actions[half:])
        answer = _decode(response, _BulkResponse, "write documents")
        items = [item for result in answer.items for item in result.values()]
        if len(items) != len(actions):
            raise RequestError(f"the bulk response has {len(items)} results for {len(actions)} actions")
        return items

    def stored_fields(self, wanted: Sequence[tuple[str, str | None, Sequence[str]]]) -> list[dict[str, msgspec.Raw]]:
        """Return the stored values for each index, ID and field names; none for a document that does not exist."""
        docs = [{"_index": index, "_id": document_id, "_source": names} for index, document_id, names in wanted]
        response = self._request("POST", "/_mget", msgspec.json.encode({"docs": docs}))
        documents = _decode(response, _Documents, "read unchanged values").docs
        for document in documents:
            if document.error is not None and document.error.type != "index_not_found_exception":
                raise UnavailableError(f"cannot read unchanged values: {document.error}")
        return [document.source for document in documents]

    def find_document_with(self, index: str, field: str) -> str | None:
        """Return the ID of a document that had a value in a field at the last refresh of its index."""
        query = {"query": {"exists": {"field": field}}, "size": 1, "_source": False, "track_total_hits": False}
        path = f"/{_segment(index)}/_search?ignore_unavailable=true&allow_partial_search_results=false"
        answer = _decode(self._request("POST", path, msgspec.json.encode(query)), dict, f"search {index}")
        return next((hit["_id"] for hit in answer["hits"]["hits"]), None)

    def mapping(self, index: str) -> dict[str, Any] | None:
        """Return the mapping of an index, an alias or a data stream; None if it does not exist.

        Of several indexes with a mapping, the one whose name sorts last decides.
        """
        response = self._request("GET", f"/{_segment(index)}/_mapping")
        if response.status == 404:
            return None
        indexes = _decode(response, dict[str, dict[str, Any]], f"read the mapping of {index}")
        mappings = (indexes[name].get("mappings") for name in sorted(indexes, reverse=True))
        return next(filter(None, mappings), {})

    def put_mapping(self, index: str, mapping: dict[str, Any]) -> None:
        self._put(f"/{_segment(index)}/_mapping", mapping, f"create the mapping of {index}")

    def create_index(self, index: str, definition: dict[str, Any] | None = None) -> None:
        self._put(f"/{_segment(index)}", definition, f"create the index {index}")

    def definitions(self, pattern: str) -> dict[str, dict[str, Any]]:
        """Return the aliases, mappings and settings of the indexes that a name or a pattern stands for."""
        response = self._request("GET", f"/{_segment(pattern)}?expand_wildcards=all")
        return {} if response.status == 404 else dict(_decode(response, dict, f"read the definition of {pattern}"))

    def document_ids(self, index: str) -> Generator[list[str]]:
        """Yield the IDs of all documents of an index, in batches."""
        with closing(self._scroll(index, source=False)) as pages:
            for hits in pages:
                yield [hit["_id"] for hit in hits]

    def other_fields(self, index: str, known: Collection[str]) -> Generator[set[str]]:
        """Yield the fields other than the known ones in which documents have a value, for each batch of them."""
        with closing(self._scroll(index, source={"excludes": sorted(known)})) as pages:
            for hits in pages:
                fields = (field for hit in hits for field in hit.get("_source", {}).items())
                yield {name for name, value in fields if value is not None and name not in known}

    def refresh(self, index: str) -> None:
        self._post(f"/{_segment(index)}/_refresh", None, f"refresh {index}")

    def put_settings(self, index: str, settings: dict[str, Any]) -> None:
        self._put(f"/{_segment(index)}/_settings", settings, f"change the settings of {index}")

    def replace_index(self, old: str, new: str, aliases: Mapping[str, dict[str, Any]]) -> None:
        """Delete an index and give another one these aliases, in one step. That fails if the old one is gone."""
        added = [{"add": {**options, "index": new, "alias": alias}} for alias, options in aliases.items()]
        self._post("/_aliases", {"actions": [*added, {"remove_index": {"index": old}}]}, f"replace the index {old}")

    def delete_index(self, index: str) -> None:
        _decode(self._request("DELETE", f"/{_segment(index)}?ignore_unavailable=true"), dict, f"delete {index}")

    def create_data_stream(self, name: str, streams: DataStreams) -> None:
        if streams.template is not None:
            path = f"/_index_template/{_segment(streams.template or f'{name}-template')}"
            if self._request("GET", path).status == 404:
                data_stream = {"timestamp_field": {"name": streams.timestamp_field}}
                template = {"index_patterns": [name], "data_stream": data_stream, "priority": 200}
                self._put(path, template, f"create the index template for {name}")
        self._put(f"/_data_stream/{_segment(name)}", None, f"create the data stream {name}")

    def close(self) -> None:
        for node in self._nodes:
            node.close()

    def _scroll(self, index: str, *, source: object) -> Generator[list[dict[str, Any]]]:
        self.refresh(index)
        purpose = f"read the documents of {index}"
        query = {"size": _IDS_PER_PAGE, "_source": source, "sort": ["_doc"]}
        page = self._post(f"/{_segment(index)}/_search?scroll=10m&allow_partial_search_results=false", query, purpose)
        try:
            while hits := page["hits"]["hits"]:
                yield hits
                page = self._post("/_search/scroll", {"scroll": "10m", "scroll_id": page["_scroll_id"]}, purpose)
        finally:
            with suppress(UnavailableError, RequestError):  # It expires in any case.
                self._request("DELETE", "/_search/scroll", msgspec.json.encode({"scroll_id": page["_scroll_id"]}))

    def _post(self, path: str, content: object, purpose: str) -> Any:
        return _decode(
            self._request("POST", path, None if content is None else msgspec.json.encode(content)), dict, purpose
        )

    def _put(self, path: str, content: object, purpose: str) -> None:
        response = self._request("PUT", path, None if content is None else msgspec.json.encode(content))
        # Another task may have been faster.
        if b"resource_already_exists_exception" not in response.body:
            _decode(response, dict, purpose)

    def _request(
        self, method: str, path: str, body: bytes | None = None, content_type: str = "application/json"
    ) -> Response:
        node, headers = self._nodes[0], {"Content-Type": content_type}
        if body and self._compress:
            body, headers["Content-Encoding"] = gzip.compress(body, compresslevel=1), "gzip"
        try:
            response = node.request(method, path, body, headers)
        except TransportError as error:
            self._nodes.rotate(-1)
            raise (RequestError if error.permanent else UnavailableError)(f"{node.url}: {error}") from None
        if is_transient(response.status):
            self._nodes.rotate(-1)
            raise UnavailableError(f"{node.url}: {response.excerpt}")
        return response


def _segment(name: str) -> str:
    return quote(name, safe="")


def _decode(response: Response, shape: Any, purpose: str) -> Any:
    if not response.ok:
        raise RequestError(f"cannot {purpose}: {response.excerpt}")
    try:
        return msgspec.json.decode(response.body, type=shape)
    except msgspec.DecodeError as error:
        raise RequestError(f"cannot {purpose}: the response is not that of Elasticsearch: {error}") from None
