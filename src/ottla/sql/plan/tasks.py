"""Which steps of a persistent query share a task.

A task reads a topic for all its scans, and runs the steps behind them up to the next repartition topic. So the tasks
can form a cycle although the plan is a tree:

    orders --> repartition --> join --> union
       `----------------------------------^

One task would write that repartition topic and read it. It cannot wait for itself, so it could not sort the topic.
"""

from collections import defaultdict

from ottla.sql.plan import steps

_Topic = str | int
"""The name of a source's topic, or the ``id`` of the step that has a repartition topic."""


def is_in_source_task(step: steps.Step) -> bool:
    """Return True if the task that yields the rows of a step reads the topic of a source for them."""
    return any(isinstance(topic, str) for topic in _task_inputs(step))


def has_cycle(root: steps.Step) -> bool:
    """Return True if the reader of a repartition topic feeds its writer.

    The two tasks of a foreign-key join count as one: each feeds the other, and ``metastore/delays`` plans for that.
    """
    reaches: dict[_Topic, set[_Topic]] = defaultdict(set)
    writers: dict[_Topic, set[_Topic]] = {}
    for step in steps.walk(root):
        inputs = _task_inputs(step)
        for topic in inputs:
            reaches[topic] |= inputs
        writers[id(step)] = {topic for source in _repartitioned_inputs(step) for topic in _task_inputs(source)}
        for topic in writers[id(step)]:
            reaches[topic].add(id(step))
    for between in list(reaches):  # The transitive closure.
        for reached in reaches.values():
            if between in reached:
                reached.update(reaches[between])
    return any(reaches[topic] & origins for topic, origins in writers.items())


def _task_inputs(step: steps.Step) -> set[_Topic]:
    """Return the topics that the task which yields the rows of a step reads for them."""
    match step:
        case steps.Scan():
            return {step.relation.topic}
        case steps.Join() if step.index is not None and steps.is_table_lookup(step):
            return _task_inputs(step.left) | {id(step)}
        case _ if _repartitioned_inputs(step):
            return {id(step)}
        case _:
            return {topic for source in steps.inputs_of(step) for topic in _task_inputs(source)}


def _repartitioned_inputs(step: steps.Step) -> tuple[steps.Step, ...]:
    match step:
        case steps.Repartition():
            return (step.input,)
        case steps.Aggregate() | steps.Analytic() | steps.Over() | steps.Rank() if step.repartition is not None:
            return (step.input,)
        case steps.Join() if step.index is not None or step.versioned:
            return (step.right,) if steps.is_table_lookup(step) else (step.left, step.right)
        case _:
            return ()
