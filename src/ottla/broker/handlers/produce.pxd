# cython: language_level=3
# The types that make C of produce.py.
cimport cython

from ottla.broker.replicas.acknowledgement cimport Acknowledgement, PendingResponse
from ottla.broker.replicas.append_group cimport AppendGroup, AppendResult, AppendTerms
from ottla.broker.replicas.timeouts cimport Timeouts
from ottla.records.produce_batch cimport read_produce_batch

cdef int ACKS_ALL, ACKS_NONE, FIRST_TOPIC_ID_VERSION, TRANSACTIONAL_FLAG

@cython.final
cdef class AppendRun:
    cdef readonly object context, request, verdicts
    cdef readonly AppendTerms terms
    cdef readonly PendingResponse pending
    cdef readonly int version, acks

@cython.final
cdef class ProduceHandler:
    cdef readonly object partitions, postponed, leader_hints, verification, schemas, counters
    cdef readonly Timeouts timeouts

    @cython.locals(topics=list, results=list, pending=PendingResponse, run=AppendRun, has_errors=cython.bint)
    cpdef object _append_all(self, object context, object request, object verdicts, object validation)

    @cython.locals(
        group=AppendGroup, appended=AppendResult, shared=Acknowledgement, acknowledgement=Acknowledgement, acks=int)
    cpdef _append(self, AppendRun run, object partition, object part, object result)

    @cython.locals(acknowledgement=Acknowledgement)
    cdef Acknowledgement _acknowledgement(self, AppendRun run, object partition, AppendGroup group, int acks)
