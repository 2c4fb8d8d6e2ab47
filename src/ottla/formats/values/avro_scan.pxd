# cython: language_level=3
# The types that make C of avro_scan.py.
cimport cython

@cython.locals(
    count=Py_ssize_t, cuts="int[::1]", spans="int[::1]", numbers="long long[::1]", span=Py_ssize_t, row=Py_ssize_t,
    position=Py_ssize_t, end=Py_ssize_t, field=Py_ssize_t, number="long long")
cpdef tuple scan_records(bytes data, const int[::1] ends, bytes prefix, bytes kinds, bytes null_branches)

@cython.locals(size=Py_ssize_t, number="long long", place=Py_ssize_t)
cdef (long long, Py_ssize_t) _value(bytes data, Py_ssize_t position, Py_ssize_t end, int kind) except *

@cython.locals(raw="unsigned long long", shift=cython.int, byte="unsigned long long", magnitude="long long")
cdef (long long, Py_ssize_t) _varint(bytes data, Py_ssize_t position, Py_ssize_t end) except *
