# cython: language_level=3
# The types that make C of columns.py.
cimport cython

@cython.locals(index=Py_ssize_t)
cpdef list take(object column, object indexes)

@cython.locals(groups=dict, group=list, index=Py_ssize_t)
cpdef dict indexes_by_value(object column)

@cython.locals(packed="const long long[::1]", result="long long", index=Py_ssize_t)
cpdef object highest(object numbers)

@cython.locals(total="long long")
cpdef object total_size(object column)

@cython.locals(totals=list, total="long long", index=Py_ssize_t)
cpdef list running_sizes(object keys, object values, long long overhead)

@cython.locals(body=bytearray, index=Py_ssize_t, time_delta="long long", size="long long")
cpdef bytearray encode_records(object timestamps, object keys, object values, object headers)

cdef long long _field_size(object field) except -1

cdef object _append_field(bytearray body, object field)

@cython.locals(rest="unsigned long long", size=cython.int)
cdef int _varint_size(long long number) noexcept

@cython.locals(rest="unsigned long long")
cdef object _append_varint(bytearray body, long long number)

@cython.locals(magnitude="unsigned long long")
cdef unsigned long long _zigzag(long long number) noexcept

@cython.locals(
    values=dict, position=Py_ssize_t, end=Py_ssize_t, count=Py_ssize_t, size=Py_ssize_t, is_wanted=cython.bint)
cpdef dict header_values(bytes body, dict spans, bytes name)

@cython.locals(number="long long", byte="long long", shift=cython.int)
cdef (Py_ssize_t, Py_ssize_t) _read_length(bytes body, Py_ssize_t position, Py_ssize_t end) except *
