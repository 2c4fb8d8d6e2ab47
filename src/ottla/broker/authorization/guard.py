"""The authorizer of a node: it follows the ACLs in the metadata image, and wraps each handler in its rule.

The listeners for controllers open before the node has the metadata, because it is replicated through them. Until
``set_loaded``, only super users are served there. All other listeners open later.
"""

from collections.abc import Callable, Mapping
from functools import partial
from importlib import import_module
from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from ottla.broker.authorization import audit
from ottla.broker.authorization.access import Access
from ottla.broker.authorization.responses import Rule
from ottla.broker.kraft.metadata_loader import MetadataLoader
from ottla.broker.server.dispatch import OPEN, Handler, Route
from ottla.broker.server.request_context import RequestContext
from ottla.config.authorization import AuthorizationConfig
from ottla.metadata.image import ClusterImage
from ottla.metadata.security.acls import acl_of
from ottla.model import Uuid
from ottla.security.acls.authorizer import Authorizer
from ottla.security.acls.model import ResourceType
from ottla.wire.errors import ErrorCode, KafkaError


class Guard:
    def __init__(self, config: AuthorizationConfig, loader: MetadataLoader, *, auto_creates_topics: bool) -> None:
        self._authorizer = Authorizer(super_users=config.super_users, allow_if_no_acl=config.allow_if_no_acl)
        self._loader = loader
        self._auto_creates_topics = auto_creates_topics
        self._indexed: Mapping[Uuid, Any] = {}
        self._is_loaded = False
        self.denials: dict[ResourceType, int] = {kind: 0 for kind in ResourceType if kind is not ResourceType.ANY}
        audit.enable()

    def set_loaded(self) -> None:
        """Begin to decide by the ACLs: the image has all that were committed when the node started."""
        self._is_loaded = True

    def protect(self, routes: Mapping[int, Route]) -> dict[int, Route]:
        """Return the routes with their rules applied."""
        protected = dict(routes)
        for key, route in routes.items():
            assert route.rule is not None, f"{route.api_key.name} declares no authorization rule"
            if route.rule != OPEN:
                protected[key] = replace(route, build=partial(self._build, route.rule, route.build))
        return protected

    def access(self, context: RequestContext) -> Access:
        """Return the permissions of a client. Raises ``KafkaError`` if they are not known yet."""
        if not self._is_loaded and context.principal not in self._authorizer.super_users:
            hint = f"if the client is a node of this cluster, add {context.principal} to super.users"
            audit.denied_before_loading(context, hint)
            raise KafkaError(ErrorCode.UNKNOWN_SERVER_ERROR, "The ACLs are not loaded yet.")
        return Access(
            context=context,
            authorizer=self.authorizer,
            image=self._image,
            auto_creates_topics=self._auto_creates_topics,
            is_loaded=self._is_loaded,
            denials=self.denials,
        )

    def _build(self, rule: str, build: Callable[[], Handler]) -> Handler:
        return GuardedHandler(guard=self, rule=load_rule(rule), handler=build())

    def _image(self) -> ClusterImage:
        return self._loader.image

    def authorizer(self) -> Authorizer:
        """Return the authorizer, with the ACLs of the current image."""
        image = self._loader.image
        before, self._indexed = self._indexed, image.acls
        if before is image.acls:
            return self._authorizer
        for acl_id, record in before.items():
            if acl_id not in image.acls:
                self._authorizer.remove(acl_of(record))
        for acl_id, record in image.acls.items():
            if acl_id not in before:
                self._authorizer.add(acl_of(record))
        return self._authorizer


def load_rule(name: str) -> Rule:
    module, function = name.split(".")
    rule: Rule = getattr(import_module(f"{__package__}.rules.{module}"), function)
    return rule


class GuardedHandler(Struct, frozen=True, kw_only=True):
    guard: Guard
    rule: Rule
    handler: Handler

    def handle(self, context: RequestContext, request: Any) -> Any:
        return self.rule(self.guard.access(context), request, partial(self._call, context))

    def _call(self, context: RequestContext, request: Any, permits_topic: Callable[[str], bool] | None = None) -> Any:
        if permits_topic is not None:
            context = replace(context, permits_topic=permits_topic)
        return self.handler.handle(context, request)
