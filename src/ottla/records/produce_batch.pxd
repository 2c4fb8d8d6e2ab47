# cython: language_level=3
# The types that make C of produce_batch.py.
cimport cython

cpdef object read_produce_batch(object records, int api_version)

@cython.locals(
    position=Py_ssize_t, size=Py_ssize_t, base_offset="long long", length="long long", magic=int, attributes=int,
    last_delta="long long", latest="long long", producer_id="long long", sequence=int, count="long long")
cpdef bint is_ordinary(object view, object headers, object size_max, object latest_max) except -1

cpdef object stamp_batch(object view, object position, object header, object base_offset, object epoch)
