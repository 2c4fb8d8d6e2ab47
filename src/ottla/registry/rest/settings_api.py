"""Confluent's REST API over ``Subjects``: configurations, modes, contexts, and what the registry says of itself."""

from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final

from starlette.requests import Request
from starlette.responses import Response

from ottla.registry import errors
from ottla.registry.errors import RegistryError
from ottla.registry.rest.api import Handler, Submit
from ottla.registry.rest.authorization import SubjectAccess
from ottla.registry.rest.requests import owner_of, page, read_config
from ottla.registry.rest.responses import answer
from ottla.registry.store.records import TOPIC
from ottla.registry.store.settings import Config
from ottla.registry.store.subjects import Subjects
from ottla.services.http import flag, path_value, read_json
from ottla.services.served_versions import CONFLUENT_PLATFORM, served_version

GROUP: Final = "schema-registry"
"""What Confluent's registry calls itself unless its configuration names another group."""


class SettingsApi:
    """The routes for all but schemas."""

    def __init__(
        self,
        subjects: Subjects,
        submit: "Submit[Any]",
        cluster_id: Callable[[], Awaitable[str]],
        access: SubjectAccess | None = None,
    ) -> None:
        self._access = access or SubjectAccess(subjects, TOPIC)
        self._subjects = subjects
        self._submit = submit
        self._cluster_id = cluster_id

    def reads(self) -> Mapping[tuple[str, str], Handler]:
        """Return the handlers that change nothing."""
        return {
            ("GET", "/"): self._root,
            ("POST", "/"): self._root,
            ("GET", "/config"): self._config,
            ("GET", "/config/{subject}"): self._config,
            ("GET", "/mode"): self._mode,
            ("GET", "/mode/{subject}"): self._mode,
            ("GET", "/contexts"): self._contexts,
            ("GET", "/v1/metadata/id"): self._scope,
            ("GET", "/v1/metadata/version"): self._version,
            ("GET", "/v1/metadata/deployment"): self._deployment,
            ("GET", "/associations/{rest:path}"): self._association,
            **{(method, "/associations"): self._no_associations for method in ("POST", "PUT")},
            **{(method, "/associations:{rest}"): self._no_associations for method in ("POST",)},
            **{(method, "/associations/{rest:path}"): self._no_associations for method in ("POST", "PUT", "DELETE")},
            **{(method, "/dek-registry/{rest:path}"): self._no_keys for method in ("GET", "POST", "PUT", "DELETE")},
        }

    def writes(self) -> Mapping[tuple[str, str], Handler]:
        """Return the handlers that change settings."""
        return {
            ("PUT", "/config"): self._set_config,
            ("DELETE", "/config"): self._unset_config,
            ("PUT", "/config/{subject}"): self._set_config,
            ("DELETE", "/config/{subject}"): self._unset_config,
            ("PUT", "/mode"): self._set_mode,
            ("DELETE", "/mode"): self._unset_mode,
            ("PUT", "/mode/{subject}"): self._set_mode,
            ("DELETE", "/mode/{subject}"): self._unset_mode,
            ("DELETE", "/contexts/{context}"): self._delete_context,
        }

    async def _root(self, _: Request) -> Response:
        return answer({})

    # Configurations and modes

    async def _config(self, request: Request) -> Response:
        owner = owner_of(request)
        return answer(self._subjects.config(owner, inherited=flag(request, "defaultToGlobal")).stored())

    async def _set_config(self, request: Request) -> Response:
        owner, body = owner_of(request), await read_config(request)
        config: Config = await self._submit(lambda: self._subjects.set_config(owner, body))
        if config.compatibility_level is not None and "compatibility" in body:
            body["compatibility"] = config.compatibility_level
        return answer(body)

    async def _unset_config(self, request: Request) -> Response:
        owner = owner_of(request)
        return answer((await self._submit(lambda: self._subjects.unset_config(owner))).stored())

    async def _mode(self, request: Request) -> Response:
        return answer({"mode": self._subjects.mode(owner_of(request), inherited=flag(request, "defaultToGlobal"))})

    async def _set_mode(self, request: Request) -> Response:
        owner, mode = owner_of(request), str((await read_json(request)).get("mode", ""))
        force = flag(request, "force")
        return answer({"mode": await self._submit(lambda: self._subjects.set_mode(owner, mode, force=force))})

    async def _unset_mode(self, request: Request) -> Response:
        owner, recursive = owner_of(request), flag(request, "recursive")
        return answer({"mode": await self._submit(lambda: self._subjects.unset_mode(owner, recursive=recursive))})

    # Contexts

    async def _contexts(self, request: Request) -> Response:
        prefix = request.query_params.get("contextPrefix", "")
        visible = await self._access.visible_contexts(request)
        return answer(page(request, [context for context in visible if context.startswith(prefix)]))

    async def _delete_context(self, request: Request) -> Response:
        context = path_value(request, "context")
        await self._submit(lambda: self._subjects.delete_context(context))
        return Response(status_code=204)

    # The registry itself

    async def _scope(self, _: Request) -> Response:
        clusters = {"kafka-cluster": await self._cluster_id(), "schema-registry-cluster": GROUP}
        return answer({"scope": {"path": [], "clusters": clusters}})

    async def _version(self, _: Request) -> Response:
        return answer({"version": served_version(CONFLUENT_PLATFORM), "commitId": ""})

    async def _deployment(self, _: Request) -> Response:
        return answer({"attributes": []})

    # Not supported

    async def _association(self, request: Request) -> Response:
        # Serialisers ask before their first record. With this answer they take the subject from the topic's name.
        raise errors.association_not_found(path_value(request, "rest"))

    async def _no_associations(self, _: Request) -> Response:
        raise errors.not_permitted(
            "Associations are not supported. The subjects of a topic are TOPIC-key and TOPIC-value."
        )

    async def _no_keys(self, _: Request) -> Response:
        raise RegistryError(501, 501, "HTTP 501 Not Implemented: encryption keys (/dek-registry) are not supported")
