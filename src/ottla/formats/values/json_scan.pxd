# cython: language_level=3
# The types that make C of json_scan.py.
cimport cython

@cython.locals(
    count=Py_ssize_t, cuts="int[::1]", pieces="int[::1]", piece=Py_ssize_t, row=Py_ssize_t, position=Py_ssize_t,
    end=Py_ssize_t, separator=cython.int, field=Py_ssize_t, start=Py_ssize_t, quote=Py_ssize_t)
cpdef tuple scan_objects(bytes data, const int[::1] ends, list names, bytes kinds)

cdef Py_ssize_t _name(bytes data, Py_ssize_t position, Py_ssize_t end, bytes name) except -2

cdef Py_ssize_t _mark(bytes data, Py_ssize_t position, Py_ssize_t end, int mark) except -2

cdef bint _is_at(bytes data, Py_ssize_t position, Py_ssize_t end, int byte) except -1

cdef Py_ssize_t _word(bytes data, Py_ssize_t position, Py_ssize_t end, bytes word) except -2

@cython.locals(start=Py_ssize_t)
cdef Py_ssize_t _value(bytes data, Py_ssize_t position, Py_ssize_t end, int kind) except -2

@cython.locals(byte="unsigned char")
cdef Py_ssize_t _string(bytes data, Py_ssize_t position, Py_ssize_t end, int kind) except -2

@cython.locals(start=Py_ssize_t)
cdef Py_ssize_t _digits(bytes data, Py_ssize_t position, Py_ssize_t end) except -2
