"""DescribeAcls, CreateAcls and DeleteAcls on a node without an authorizer."""

from __future__ import annotations

from harness.twins import Case, Steps, Twin
from ottla.wire.messages.create_acls_request import AclCreation, CreateAclsRequest
from ottla.wire.messages.delete_acls_request import DeleteAclsFilter, DeleteAclsRequest
from ottla.wire.messages.describe_acls_request import DescribeAclsRequest

VERSIONS = (1, 2, 3)
TOPIC, READ, ALLOW = 2, 3, 3
RESOURCE_TYPES = {"topic": TOPIC, "unknown": 0}


def describing(twin: Twin) -> Steps:
    for version in VERSIONS:
        for label, resource_type in RESOURCE_TYPES.items():
            request = DescribeAclsRequest(resource_type_filter=resource_type, operation=READ, permission_type=ALLOW)
            yield f"v{version} {label}", twin.ask(request, version)


def creating(twin: Twin) -> Steps:
    for version in VERSIONS:
        for label, resource_type in RESOURCE_TYPES.items():
            creations = [
                AclCreation(
                    resource_type=resource_type,
                    resource_name=name,
                    principal="User:alice",
                    host="*",
                    operation=READ,
                    permission_type=ALLOW,
                )
                for name in ("orders", "")
            ]
            yield f"v{version} {label}", twin.ask(CreateAclsRequest(creations=creations), version)
        yield f"v{version} nothing", twin.ask(CreateAclsRequest(), version)


def deleting(twin: Twin) -> Steps:
    for version in VERSIONS:
        for label, resource_type in RESOURCE_TYPES.items():
            wanted = DeleteAclsFilter(resource_type_filter=resource_type, operation=READ, permission_type=ALLOW)
            yield f"v{version} {label}", twin.ask(DeleteAclsRequest(filters=[wanted, wanted]), version)
        yield f"v{version} nothing", twin.ask(DeleteAclsRequest(), version)


CASES: tuple[Case, ...] = (describing, creating, deleting)
