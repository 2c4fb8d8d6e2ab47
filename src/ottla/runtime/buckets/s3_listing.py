"""Lists an S3 bucket without ``obstore``, which fails a whole page for one key such as ``tmp//notes.txt``.

It sends ListObjectsV2 with Signature Version 4. ``obstore`` does not reveal the credentials of a role, so this needs an
access key.
"""

import hashlib
import hmac
import os
import time
from collections.abc import Iterator, Mapping
from datetime import datetime
from http.client import HTTPException
from typing import Final
from urllib.error import HTTPError
from urllib.parse import quote, unquote_plus, urlencode, urlsplit
from urllib.request import HTTPRedirectHandler, ProxyHandler, Request, build_opener
from xml.etree import ElementTree

from msgspec import Struct

from ottla.runtime.buckets.bucket import StoredObject
from ottla.runtime.object_store import RETRIABLE_STATUSES, ObjectStoreError, StoreLocation

_TIMEOUT_SECONDS: Final = 120
_EMPTY_SHA256: Final = hashlib.sha256().hexdigest()


class AccessKey(Struct, frozen=True, kw_only=True):
    """Credentials, and the region to sign for."""

    key_id: str
    secret: str
    token: str
    region: str

    def __repr__(self) -> str:
        return "AccessKey()"


class _NoRedirects(HTTPRedirectHandler):
    """Credentials never follow a redirect."""

    def redirect_request(self, *_: object, **__: object) -> None:
        return None


def access_key(location: StoreLocation) -> AccessKey | None:
    """Return the access key of a location, or else that of the environment."""
    options = location.options
    if "access_key_id" not in options:
        names = ("access_key_id", "secret_access_key", "session_token")
        options = {**options, **{name: os.environ.get(f"AWS_{name.upper()}", "") for name in names}}
    if not location.url.startswith("s3:") or not options["access_key_id"]:
        return None
    return AccessKey(
        key_id=options["access_key_id"],
        secret=options.get("secret_access_key", ""),
        token=options.get("session_token", ""),
        region=options.get("region") or os.environ.get("AWS_REGION") or "us-east-1",
    )


def list_objects(location: StoreLocation, key: AccessKey, directory: str, after: str) -> Iterator[StoredObject]:
    """Yield the objects below a directory whose names sort after a name. Raises ``ObjectStoreError``."""
    root = urlsplit(location.url).path.strip("/")
    root = f"{root}/" if root else ""
    query = {"list-type": "2", "encoding-type": "url", "prefix": f"{root}{directory}/" if directory else root}
    if after:
        query["start-after"] = root + after
    while True:
        page = _request(location, key, query)
        is_encoded = page.findtext("{*}EncodingType") == "url"
        for entry in page.iterfind("{*}Contents"):
            name = entry.findtext("{*}Key", "")
            name = (unquote_plus(name) if is_encoded else name).removeprefix(root)
            modified = datetime.fromisoformat(entry.findtext("{*}LastModified", ""))
            size = int(entry.findtext("{*}Size", "0"))
            yield StoredObject(name, size, entry.findtext("{*}ETag"), None, int(modified.timestamp() * 1000))
        token = page.findtext("{*}NextContinuationToken")
        if not token:
            return
        query["continuation-token"] = token


def _request(location: StoreLocation, key: AccessKey, query: Mapping[str, str]) -> ElementTree.Element:
    url = f"{_bucket_url(location, key.region)}?{urlencode(sorted(query.items()), quote_via=quote)}"
    proxy = location.client.get("proxy_url")
    opener = build_opener(_NoRedirects, ProxyHandler({"http": proxy, "https": proxy} if proxy else None))
    request = Request(url, headers=_signed_headers(url, key))  # noqa: S310 - obstore has just used this endpoint
    try:
        with opener.open(request, timeout=_TIMEOUT_SECONDS) as response:
            return ElementTree.fromstring(response.read())  # noqa: S314 - it loads no external entities
    except HTTPError as error:
        error.close()
        message = f"the listing failed with the status {error.code}"
        raise ObjectStoreError(message, retriable=error.code in RETRIABLE_STATUSES) from None
    except (OSError, HTTPException, ElementTree.ParseError) as error:
        raise ObjectStoreError(f"the listing failed: {error}", retriable=True) from None


def _bucket_url(location: StoreLocation, region: str) -> str:
    bucket = urlsplit(location.url).netloc
    endpoint = location.endpoint or os.environ.get("AWS_ENDPOINT_URL") or os.environ.get("AWS_ENDPOINT")
    if location.options.get("virtual_hosted_style_request"):
        return f"{endpoint.rstrip('/')}/" if endpoint else f"https://{bucket}.s3.{region}.amazonaws.com/"
    return f"{endpoint.rstrip('/')}/{bucket}" if endpoint else f"https://s3.{region}.amazonaws.com/{bucket}"


def _signed_headers(url: str, key: AccessKey) -> dict[str, str]:
    parts = urlsplit(url)
    now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    headers = {"host": parts.netloc, "x-amz-content-sha256": _EMPTY_SHA256, "x-amz-date": now}
    if key.token:
        headers["x-amz-security-token"] = key.token
    names = ";".join(headers)
    lines = "".join(f"{name}:{value}\n" for name, value in headers.items())
    request = "\n".join(["GET", parts.path, parts.query, lines, names, _EMPTY_SHA256])
    scope = f"{now[:8]}/{key.region}/s3/aws4_request"
    text = "\n".join(["AWS4-HMAC-SHA256", now, scope, hashlib.sha256(request.encode()).hexdigest()])
    signature = f"AWS4{key.secret}".encode()
    for part in (*scope.split("/"), text):
        signature = hmac.digest(signature, part.encode(), "sha256")
    credential = f"Credential={key.key_id}/{scope}, SignedHeaders={names}, Signature={signature.hex()}"
    return headers | {"authorization": f"AWS4-HMAC-SHA256 {credential}"}
