"""The ACLs of dead letters (docs/design/coordinators.md#dead-letters).

The author of a group's dead-letter settings makes the broker write to one topic, and copy from others. So the author
needs Write on the dead-letter topic: when the settings are made, and again for each write.
"""

from collections.abc import Sequence
from typing import Any

from msgspec.structs import replace

from ottla.broker.authorization.access import Access, Denial, group, topic
from ottla.config.definitions import require_group_key
from ottla.config.groups.dead_letters import AUTHOR, Author
from ottla.config.groups.share import ShareGroupConfig
from ottla.metadata.controller.configs import ConfigOperation
from ottla.metadata.image import ConfigResource, ResourceType
from ottla.security.acls.authorizer import Authorizer
from ottla.security.acls.model import ANY_USER, WILDCARD, Operation
from ottla.wire.dead_letters import COPY_RECORD, TOPIC_NAME
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.messages import alter_configs_request as legacy
from ottla.wire.messages import incremental_alter_configs_request as incremental

Altered = legacy.AlterConfigsResource | incremental.AlterConfigsResource


def check_settings(access: Access, wanted: Altered) -> Denial | None:
    """Return the error if a request sets a group's dead-letter settings, and its user may not write to the topic."""
    if name := _topic_after(access, wanted):
        return access.check(Operation.WRITE, topic(name))
    keys = _group_keys(wanted)
    if AUTHOR in keys and TOPIC_NAME not in keys:
        return Denial(
            int(ErrorCode.INVALID_CONFIG), f"{AUTHOR} cannot be changed; set {TOPIC_NAME} to become the author"
        )
    return None


def with_author(access: Access, wanted: Altered) -> Altered:
    """Return a resource of a request with its user as the author, also if the client has copied another author."""
    has_topic = bool(_topic_after(access, wanted))
    if not has_topic and TOPIC_NAME not in _group_keys(wanted):
        return wanted
    configs: list[Any] = [config for config in wanted.configs if config.name != AUTHOR]
    author = str(Author(access.context.principal, access.context.client_address[0]))
    if isinstance(wanted, incremental.AlterConfigsResource):
        operation = ConfigOperation.SET if has_topic else ConfigOperation.DELETE
        configs.append(incremental.AlterableConfig(name=AUTHOR, config_operation=operation, value=author))
    elif has_topic:
        configs.append(legacy.AlterableConfig(name=AUTHOR, value=author))
    return replace(wanted, configs=configs)


def check_write(authorizer: Authorizer, group_id: str, config: ShareGroupConfig, source: str) -> Author | None:
    """Return the author of the dead letters from ``source``, or None if that can only be a super user.

    Raises ``KafkaError``. Its message names no user, because all members of the group get it.
    """
    known = config.dead_letter_author
    authors = _possible_authors(authorizer, group_id) if known is None else [known]
    # Even without a copy, a dead letter names its source topic.
    on_source = Operation.READ if config.dead_letter_copies_record else Operation.DESCRIBE
    for operation, resource in ((Operation.WRITE, topic(config.dead_letter_topic)), (on_source, topic(source))):
        if all(authorizer.authorize(*author, operation, resource).allowed for author in authors):
            continue
        user = "a user who may have set" if known is None else "the user who set"
        raise KafkaError(
            ErrorCode.TOPIC_AUTHORIZATION_FAILED,
            f"{user} {TOPIC_NAME} needs {operation.title} on {resource}; "
            "grant that, or set it again as a user who has the permission",
        )
    return authors[0] if authors else None


def _possible_authors(authorizer: Authorizer, group_id: str) -> Sequence[Author]:
    """Return the users that can both choose a group's dead-letter topic and reject its records.

    They stand in for the author of settings that were made without an authorizer, or by an earlier release.
    """
    resource = group(group_id)
    named = {Author(acl.principal, acl.host) for acl in authorizer.covering(resource)}
    return [
        user
        for user in sorted({*named, Author(ANY_USER, WILDCARD)})
        if authorizer.authorize(*user, Operation.ALTER_CONFIGS, resource).allowed
        and authorizer.authorize(*user, Operation.READ, resource).allowed
    ]


def _topic_after(access: Access, wanted: Altered) -> str:
    """Return the dead-letter topic that a group has after a change of its dead-letter settings, or else ``""``."""
    if not _group_keys(wanted) & {TOPIC_NAME, COPY_RECORD}:
        return ""
    values = {config.name: _value_of(config) for config in wanted.configs}
    if isinstance(wanted, incremental.AlterConfigsResource):
        values = {**access.image().config(ConfigResource(ResourceType.GROUP, wanted.resource_name)), **values}
    return str(require_group_key(TOPIC_NAME).parse(values.get(TOPIC_NAME, "")))


def _group_keys(wanted: Altered) -> set[str]:
    return {config.name for config in wanted.configs} if wanted.resource_type == ResourceType.GROUP else set()


def _value_of(config: legacy.AlterableConfig | incremental.AlterableConfig) -> str:
    if isinstance(config, incremental.AlterableConfig) and config.config_operation == ConfigOperation.DELETE:
        return ""
    return config.value or ""
