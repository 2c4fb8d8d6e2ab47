# cython: language_level=3
# The types that make C of outbox.py.
cimport cython

@cython.final
cdef class Outbox:
    cdef object _sock, _tls, _stream, _queue
    cdef Py_ssize_t _sent_of_head
    cdef readonly Py_ssize_t queued_bytes

    @cython.locals(size=Py_ssize_t)
    cpdef Py_ssize_t push(self, list segments) except -1

    @cython.locals(sent=Py_ssize_t)
    cpdef bint drain(self) except -1

    cdef _forget(self, Py_ssize_t sent)

    @cython.locals(buffers=list)
    cdef Py_ssize_t _send_bytes(self) except -1
