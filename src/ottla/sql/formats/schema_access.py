"""The schemas whose field names a user may see.

The server reads the registry with its own credentials, and a user can write any schema id into a record. So `PRINT`
and `FROM TOPIC`, which show the fields of a record's schema, apply the registry's rule for reading a schema by id.
"""

from ottla.formats.registry_client import SchemaKey
from ottla.security.acls.model import Operation
from ottla.services.http_errors import HttpError
from ottla.services.security.callers import Caller, topic
from ottla.services.security.subjects import topic_of
from ottla.sql.formats.schemas import Schemas


def schemas_for(caller: Caller, schemas: Schemas, *, refuse_values: bool = False) -> Schemas:
    """Return the schemas for one statement of a user, to which a hidden schema is unknown.

    With ``refuse_values``, fetching the hidden schema of a value raises ``HttpError`` 403. A key never does, because
    the bytes of a BIGINT can look like any schema id.
    """
    if not caller.is_restricted:
        return schemas

    async def admits(key: SchemaKey) -> bool:
        if await caller.is_administrator():
            return True
        topics = set(filter(None, map(topic_of, await schemas.subjects_of(key))))
        if not topics:
            return False
        if await caller.visible_topics(topics):
            return True
        caller.audit.denied(Operation.DESCRIBE, topic(min(topics)))
        number, subject = key
        if refuse_values and subject is not None and subject.endswith("-value"):
            raise HttpError(403, f"not authorized: {caller.name} needs Describe on a topic that uses schema {number}")
        return False

    return schemas.limited(admits)
