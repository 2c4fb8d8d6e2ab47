# cython: language_level=3
# The types that make C of loops.py.
cimport cython

@cython.locals(totals="long long[::1]", row=Py_ssize_t)
cpdef object sums(const int[::1] groups, const long long[::1] values, Py_ssize_t count)

@cython.locals(greatest="long long[::1]", row=Py_ssize_t)
cpdef object maxima(const int[::1] groups, const long long[::1] values, Py_ssize_t count)

@cython.locals(rows="long long[::1]", row=Py_ssize_t)
cpdef object last_rows(const int[::1] groups, Py_ssize_t count)

@cython.locals(items="long long[::1]", row=Py_ssize_t)
cpdef object packed(list numbers)

@cython.locals(sizes="int[::1]", row=Py_ssize_t)
cpdef object sizes_of(list items)

@cython.locals(ends="int[::1]", end="long long", row=Py_ssize_t)
cpdef object ends_of(const int[::1] sizes)
