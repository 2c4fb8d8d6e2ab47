# cython: language_level=3
# The types that make C of loops.py.
cimport cython

@cython.locals(row=Py_ssize_t)
cpdef Py_ssize_t mark_run(
    const long long[::1] timestamps, long long[::1] panes, Py_ssize_t start, long long pane, long long highest
) except -1

@cython.locals(states="int[::1]", last="long long[::1]", state_count=cython.int, row=Py_ssize_t, previous=Py_ssize_t)
cpdef tuple states_of(const int[::1] groups, const long long[::1] panes, Py_ssize_t count, long long alone)

@cython.locals(running="long long[::1]", greatest="long long[::1]", row=Py_ssize_t)
cpdef object running_maxima(const int[::1] groups, const long long[::1] values, Py_ssize_t count)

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
