"""ACLs: search, create and delete. The API spells in upper case what the client spells in lower case."""

from typing import Annotated, Any, Final, Literal
from urllib.parse import urlencode

from msgspec import Meta, Struct, structs

from ottla.client import Acl, AclFilter, KafkaError
from ottla.operations.errors import raise_first
from ottla.rest_proxy.routes.endpoint import Call
from ottla.rest_proxy.routes.v3.resources import Identity, Place, Resource, Resources, endpoint, listing

ResourceType = Literal["ANY", "TOPIC", "GROUP", "CLUSTER", "TRANSACTIONAL_ID", "DELEGATION_TOKEN", "USER"]
PatternType = Literal["ANY", "MATCH", "LITERAL", "PREFIXED"]
Permission = Literal["ANY", "DENY", "ALLOW"]
Operation = Literal[
    "ANY",
    "ALL",
    "READ",
    "WRITE",
    "CREATE",
    "DELETE",
    "ALTER",
    "DESCRIBE",
    "CLUSTER_ACTION",
    "DESCRIBE_CONFIGS",
    "ALTER_CONFIGS",
    "IDEMPOTENT_WRITE",
    "CREATE_TOKENS",
    "DESCRIBE_TOKENS",
    "TWO_PHASE_COMMIT",
]
Name = Annotated[str, Meta(max_length=8000)]
_ENUMERATIONS: Final = ("resource_type", "pattern_type", "operation", "permission")


class NewAcl(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """An ACL to create."""

    resource_type: ResourceType
    resource_name: Name
    pattern_type: PatternType
    principal: Name
    host: Name
    operation: Operation
    permission: Permission


class NewAcls(Struct, frozen=True, forbid_unknown_fields=True):
    """ACLs to create."""

    data: list[NewAcl]


class AclSearch(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A filter. What it leaves out matches any value."""

    resource_type: ResourceType = "ANY"
    resource_name: Name | None = None
    pattern_type: PatternType = "ANY"
    principal: Name | None = None
    host: Name | None = None
    operation: Operation = "ANY"
    permission: Permission = "ANY"


class AclDeletion(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A filter that has to say ``ANY`` where it means that, so that no short request deletes all ACLs."""

    resource_type: ResourceType
    resource_name: Name | None = None
    pattern_type: PatternType
    principal: Name | None = None
    host: Name | None = None
    operation: Operation
    permission: Permission


class AclData(Resource, frozen=True, kw_only=True, tag="KafkaAcl"):
    """An ACL."""

    resource_type: str
    resource_name: str
    pattern_type: str
    principal: str
    host: str
    operation: str
    permission: str


class DeletedAcls(Struct, frozen=True):
    """The ACLs that matched."""

    data: list[AclData]


async def search(call: Call, cluster: Place) -> Resources[AclData]:
    acls = await call.clients.admin.describe_acls(AclFilter(**_for_client(call.query(AclSearch))))
    return listing(call, AclData, (_acl(cluster, acl) for acl in acls))


async def create(call: Call, _: Place) -> None:
    await _create(call, [await call.body(NewAcl)])


async def create_batch(call: Call, _: Place) -> None:
    await _create(call, (await call.body(NewAcls)).data)


async def delete(call: Call, cluster: Place) -> DeletedAcls:
    (matches,) = await call.clients.admin.delete_acls([AclFilter(**_for_client(call.query(AclDeletion)))])
    if isinstance(matches, KafkaError):
        raise matches
    raise_first(dict(enumerate(matches)))
    return DeletedAcls([_acl(cluster, acl) for acl in matches if isinstance(acl, Acl)])


async def _create(call: Call, acls: list[NewAcl]) -> None:
    raise_first(await call.clients.admin.create_acls(Acl(**_for_client(acl)) for acl in acls))


def _for_client(given: Struct) -> dict[str, Any]:
    return {name: value.lower() if name in _ENUMERATIONS else value for name, value in structs.asdict(given).items()}


def _acl(cluster: Place, acl: Acl) -> AclData:
    fields = {name: value.upper() if name in _ENUMERATIONS else value for name, value in acl._asdict().items()}
    return AclData(
        metadata=Identity(f"{cluster.url}/acls?{urlencode(fields)}"), cluster_id=cluster.cluster_id, **fields
    )


ENDPOINTS: Final = (
    endpoint("GET", "/acls", search, "List the ACLs that match.", Resources[AclData], query=AclSearch),
    endpoint("POST", "/acls", create, "Create an ACL.", body=NewAcl, status=201),
    endpoint("POST", "/acls:batch", create_batch, "Create several ACLs.", body=NewAcls, status=201),
    endpoint("DELETE", "/acls", delete, "Delete the ACLs that match.", DeletedAcls, query=AclDeletion),
)
