"""``GET /openapi.json``: the OpenAPI 3.1 description, generated from the route table and its structs."""

import re
from collections.abc import Iterable, Mapping, Sequence
from functools import cache
from typing import Any, Final

import msgspec
from starlette.requests import Request
from starlette.responses import Response

from ottla import __version__
from ottla.rest_proxy.errors import ErrorBody
from ottla.rest_proxy.routes.endpoint import Endpoint
from ottla.services.http import JSON, json_response
from ottla.services.security.routes import HttpRoute, authenticated

_PARAMETER: Final = re.compile(r"\{(\w+)(?::(\w+))?\}")
_SCHEMAS: Final = "#/components/schemas/"
_LOGINS: Final = {name: {"type": "http", "scheme": name} for name in ("basic", "bearer")}


def openapi_route(endpoints: Sequence[Endpoint]) -> HttpRoute:
    description = cache(lambda: describe(endpoints))

    async def respond(_: Request) -> Response:
        return json_response(description())

    return HttpRoute("GET", "/openapi.json", authenticated, respond)


def describe(endpoints: Sequence[Endpoint]) -> dict[str, Any]:
    """Return the description of these routes."""
    kinds = list(dict.fromkeys([ErrorBody, *(kind for endpoint in endpoints for kind in _types(endpoint))]))
    references, components = msgspec.json.schema_components(kinds, ref_template=_SCHEMAS + "{name}")
    schemas = dict(zip(kinds, references, strict=True))
    paths: dict[str, dict[str, Any]] = {}
    for endpoint in endpoints:
        operations = paths.setdefault(_PARAMETER.sub(r"{\1}", endpoint.path), {})
        operations[endpoint.method.lower()] = _operation(endpoint, schemas, components)
    return {
        "openapi": "3.1.0",
        "info": {"title": "Ottla REST proxy", "version": __version__},
        "security": [{}, *({name: []} for name in _LOGINS)],
        "paths": paths,
        "components": {"schemas": components, "securitySchemes": _LOGINS},
    }


def _types(endpoint: Endpoint) -> Iterable[Any]:
    return (
        kind
        for kind in (*_responses(endpoint).values(), endpoint.query, *_bodies(endpoint).values())
        if kind is not None
    )


def _responses(endpoint: Endpoint) -> Mapping[str, Any]:
    if isinstance(endpoint.response, dict):
        return endpoint.response
    return {} if endpoint.response is None else dict.fromkeys(endpoint.produces, endpoint.response)


def _bodies(endpoint: Endpoint) -> Mapping[str, Any]:
    if isinstance(endpoint.body, dict):
        return endpoint.body
    return {} if endpoint.body is None else {endpoint.produces[0]: endpoint.body}


def _operation(endpoint: Endpoint, schemas: Mapping[Any, Any], components: Mapping[str, Any]) -> dict[str, Any]:
    parameters = [
        _parameter(name, "path", {"type": "integer" if kind == "int" else "string"}, required=True)
        for name, kind in _PARAMETER.findall(endpoint.path)
    ]
    if endpoint.query is not None:
        query = components[schemas[endpoint.query]["$ref"].removeprefix(_SCHEMAS)]
        for name, schema in query["properties"].items():
            parameters.append(_parameter(name, "query", schema, required=name in query["required"]))
    for name, description in endpoint.headers.items():
        parameters.append(_parameter(name, "header", {"type": "string", "description": description}, required=False))
    responses: dict[str, Any] = {str(endpoint.success): {"description": "Done."}}
    if endpoint.response is not None:
        content = {name: {"schema": schemas[kind]} for name, kind in _responses(endpoint).items()}
        responses = {str(endpoint.status): {"description": "Done.", "content": content}}
    responses["default"] = {"description": "An error.", "content": {JSON: {"schema": schemas[ErrorBody]}}}
    operation: dict[str, Any] = {"summary": endpoint.summary, "parameters": parameters, "responses": responses}
    if bodies := _bodies(endpoint):
        operation["requestBody"] = {"content": {name: {"schema": schemas[kind]} for name, kind in bodies.items()}}
    return operation


def _parameter(name: str, place: str, schema: Any, *, required: bool) -> dict[str, Any]:
    return {"name": name, "in": place, "required": required, "schema": schema}
