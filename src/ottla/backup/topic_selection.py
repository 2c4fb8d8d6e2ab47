"""Which topics a backup has, by the patterns of ``--topic`` and ``--exclude-topic``. Pure."""

import re
import shlex
from collections.abc import Collection
from fnmatch import fnmatchcase
from typing import Final

from ottla.backup.layout import TopicSelection
from ottla.model.counts import count_text
from ottla.model.delays import belongs_to, queue_of
from ottla.model.internal_topics import INTERNAL_TOPICS, TRANSACTION_STATE, application_stem
from ottla.operations.findings import shown_names
from ottla.services.state_topics import is_state_topic

ALL_TOPICS: Final = TopicSelection()
_SCHEMAS: Final = re.compile(r"_schemas([-_.].*)?")


def is_always_selected(name: str) -> bool:
    """Return True for the topics that all others need: for their offsets, transactions and schemas."""
    return name in INTERNAL_TOPICS or _SCHEMAS.fullmatch(name) is not None


def is_selected(selection: TopicSelection, name: str) -> bool:
    is_included = not selection.include or matches(name, selection.include)
    return is_always_selected(name) or (is_included and not matches(name, selection.exclude))


def selection_text(selection: TopicSelection) -> str:
    """Return the options that give a selection."""
    options = [f"--topic {shlex.quote(pattern)}" for pattern in selection.include]
    options += [f"--exclude-topic {shlex.quote(pattern)}" for pattern in selection.exclude]
    return " ".join(options) or "--all-topics"


def selection_omissions(selection: TopicSelection, names: Collection[str]) -> list[str]:
    """Return what a restore point says about its selection, in a cluster with these topics."""
    omissions = [
        f"No topic matches {pattern!r}; the wildcards are * and ?."
        for pattern in selection.include
        if not any(fnmatchcase(name, pattern) for name in names)
    ]
    if excluded := sorted(name for name in names if not is_selected(selection, name)):
        topics = f"{count_text(len(excluded), 'topic')}: {shown_names(excluded)}"
        sentence = f"The backup's selection ({selection_text(selection)}) leaves out {topics}."
        if TRANSACTION_STATE in names:
            sentence += " A transaction that also wrote to them is whole in the other topics."
        omissions.append(" ".join([sentence, *consequences_without(excluded, set(names).difference(excluded))]))
    return omissions


def consequences_without(topics: Collection[str], kept: Collection[str]) -> list[str]:
    """Return a sentence for each kind of job that keeps its state in topics that a backup or a restore leaves out."""
    sentences = []
    if any(map(is_state_topic, topics)):
        sentences.append("Connectors and SQL queries are restored only with the topics of Connect and SQL.")
    internal = sorted(name for name in topics if application_stem(name) and not is_state_topic(name))
    if internal:
        sentences.append(f"Streams applications cannot continue without their state in {shown_names(internal)}.")
    waiting = [name for name in topics if queue_of(name) is not None]
    if queues := sorted(queue for queue in kept if any(belongs_to(name, queue) for name in waiting)):
        sentences.append(f"That leaves out the delayed records or waiting retries of {shown_names(queues)}.")
    return sentences


def matches(name: str, patterns: Collection[str]) -> bool:
    """Return True if a pattern matches the topic, or the queue whose delayed jobs or retries it has."""
    queue = queue_of(name) or name
    return any(fnmatchcase(name, pattern) or fnmatchcase(queue, pattern) for pattern in patterns)
