# cython: language_level=3, auto_pickle=False
"""Reads and writes the messages of Produce, Fetch and FetchByKey by their table in ``layouts``, several times as fast
as their generated functions. It exists if there was a compiler when Ottla was installed.

It decides nothing. For a malformed message, a value that does not fit its field, or a tagged field, it returns None,
and the generated functions give the result or the error. A property test compares both.
"""

cimport cython
from cpython.buffer cimport PyBUF_SIMPLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from cpython.long cimport PyLong_AsLongLongAndOverflow
from cpython.mem cimport PyMem_Free, PyMem_Realloc
from cpython.object cimport Py_EQ, PyObject_RichCompareBool
from cpython.ref cimport Py_DECREF, Py_INCREF, PyObject
from cpython.unicode cimport PyUnicode_AsUTF8AndSize, PyUnicode_DecodeUTF8
from libc.string cimport memcmp, memcpy

import sys
from types import MemberDescriptorType

from ottla.model import Uuid
from ottla.wire.layouts import LAYOUTS

cdef extern from "structmember.h":
    ctypedef struct PyMemberDef:
        Py_ssize_t offset

cdef extern from "Python.h":
    ctypedef struct PyMemberDescrObject:
        PyMemberDef* d_member

    object PyObject_Vectorcall(object callable, PyObject** arguments, size_t positional, object names)

cdef enum:
    FIELDS_MAX = 16
    PREFIX_BYTES = 10
    STRING_BYTES_MAX = 32767
    INLINE_BYTES_MAX = 16384  # As in ``codec``.
    NULL_LENGTH = -1
    NO_LENGTH = -2

cdef enum Kind:
    INTEGER, BOOLEAN, UUID, STRING, BYTES, RECORDS, ARRAY, STRUCT

cdef dict INTEGER_BYTES = {"int8": 1, "int16": 2, "int32": 4, "int64": 8}
cdef dict KINDS = {"bool": BOOLEAN, "uuid": UUID, "string": STRING, "bytes": BYTES, "records": RECORDS}
cdef object DECLINED = object()
cdef object new_bytes = bytes.__new__
cdef object last_uuid = Uuid.ZERO
cdef dict known_layouts = {}


@cython.final
cdef class Layout:
    """One type in one version: the message, or the type of one of its fields."""

    cdef Kind kind
    cdef int size  # Of an integer.
    cdef bint nullable
    cdef bint flexible
    cdef Layout element  # Of an array.
    cdef object cls  # Of a struct, with the names and the layouts of its fields in their order on the wire.
    cdef tuple names
    cdef tuple fields
    cdef Py_ssize_t slots[FIELDS_MAX]  # Where an instance stores each of these fields.
    cdef tuple defaults  # Of the other fields: an instance with other values is not written here.
    cdef Py_ssize_t default_slots[FIELDS_MAX]


cdef Layout new_layout(message, str name, int version, bint nullable):
    cdef Layout layout = Layout()
    layout.nullable = nullable
    layout.flexible = version >= message.FLEXIBLE_FROM
    if name in INTEGER_BYTES:
        layout.kind = INTEGER
        layout.size = INTEGER_BYTES[name]
    elif name in KINDS:
        layout.kind = KINDS[name]
    elif name.startswith("[]"):
        layout.kind = ARRAY
        layout.element = new_layout(message, name[2:], version, False)
    else:
        assert not nullable, "a struct that may be null"
        layout.kind = STRUCT
        layout.cls = getattr(sys.modules[message.__module__], name)
        blank = layout.cls()
        names, fields, others = [], [], []
        for field, type_name, in_place, nullable_in, ignored in LAYOUTS[message.__name__][name]:
            if version in in_place:
                names.append(field)
                fields.append(new_layout(message, type_name, version, version in nullable_in))
            elif version not in ignored:
                others.append(field)
        if layout.flexible:
            others.append("unknown_tagged_fields")
        assert len(names) <= FIELDS_MAX and len(others) <= FIELDS_MAX
        layout.names = tuple(names)
        layout.fields = tuple(fields)
        layout.defaults = tuple([getattr(blank, field) for field in others])
        for index, field in enumerate(names):
            layout.slots[index] = slot_of(layout.cls, field)
        for index, field in enumerate(others):
            layout.default_slots[index] = slot_of(layout.cls, field)
    return layout


cdef Py_ssize_t slot_of(cls, name) except -1:
    """Return the offset of a field in the instances of a class with slots. It saves a lookup for each value."""
    descriptor = getattr(cls, name)
    if type(descriptor) is not MemberDescriptorType:
        raise TypeError(f"{cls.__name__}.{name} is not a slot")
    return (<PyMemberDescrObject*>descriptor).d_member.offset


cdef inline object in_slot(instance, Py_ssize_t slot):
    cdef PyObject* value = (<PyObject**>(<char*><PyObject*>instance + slot))[0]
    if value == NULL:
        raise TypeError("a field was deleted")
    return <object>value


cdef Layout layout_of(cls, version):
    """Return the layout of a message, or None if there is none."""
    by_version = known_layouts.get(cls)
    if by_version is None:
        by_version = known_layouts[cls] = {}
    layout = (<dict>by_version).get(version)
    if layout is None and cls.__name__ in LAYOUTS and cls.LOWEST_VERSION <= version <= cls.HIGHEST_VERSION:
        layout = by_version[version] = new_layout(cls, cls.__name__, version, False)
    return <Layout>layout


# -- reading ---------------------------------------------------------------------------------------------------------

cdef struct Input:
    const unsigned char* data
    Py_ssize_t position
    Py_ssize_t end


def try_read(cls, buf, version, Py_ssize_t start, bint allow_trailing):
    """Return what ``codec.decode`` returns, or None."""
    cdef Layout layout = layout_of(cls, version)
    cdef Py_buffer memory
    cdef Input source
    if layout is None:
        return None
    view = buf if type(buf) is memoryview else memoryview(buf)
    PyObject_GetBuffer(view, &memory, PyBUF_SIMPLE)
    try:
        if not 0 <= start <= memory.len:
            return None
        source = Input(<const unsigned char*>memory.buf, start, memory.len)
        message = read_struct(layout, &source, view)
    except UnicodeDecodeError:
        return None
    finally:
        PyBuffer_Release(&memory)
    if message is DECLINED or (source.position < source.end and not allow_trailing):
        return None
    return message


def try_read_prefix(buf):
    """Return what ``frame._read_prefix`` returns, or None."""
    cdef Py_buffer memory
    cdef Input source
    cdef Py_ssize_t length
    PyObject_GetBuffer(buf, &memory, PyBUF_SIMPLE)
    try:
        if memory.len < PREFIX_BYTES:
            return None
        source = Input(<const unsigned char*>memory.buf, 0, memory.len)
        api_key = read_integer(&source, 2)
        version = read_integer(&source, 2)
        correlation_id = read_integer(&source, 4)
        length = read_integer(&source, 2)
        if not 0 <= length <= source.end - source.position:
            return None
        client_id = PyUnicode_DecodeUTF8(<const char*>source.data + source.position, length, NULL)
        return api_key, version, correlation_id, client_id, source.position + length
    except UnicodeDecodeError:
        return None
    finally:
        PyBuffer_Release(&memory)


cdef object read_struct(Layout layout, Input* source, view):
    cdef PyObject* arguments[FIELDS_MAX]
    cdef Py_ssize_t index, count = 0
    try:
        for field in layout.fields:
            value = read_value(<Layout>field, source, view)
            if value is DECLINED:
                return DECLINED
            Py_INCREF(value)
            arguments[count] = <PyObject*>value
            count += 1
        if layout.flexible:
            if source.position == source.end or source.data[source.position] != 0:
                return DECLINED
            source.position += 1
        return PyObject_Vectorcall(layout.cls, arguments, 0, layout.names)
    finally:
        for index in range(count):
            Py_DECREF(<object>arguments[index])


cdef object read_value(Layout layout, Input* source, view):
    cdef Py_ssize_t length, start
    if layout.kind == INTEGER:
        return read_integer(source, layout.size) if layout.size <= source.end - source.position else DECLINED
    if layout.kind == STRUCT:
        return read_struct(layout, source, view)
    if layout.kind == BOOLEAN:
        return (read_integer(source, 1) != 0) if source.position < source.end else DECLINED
    length = 16 if layout.kind == UUID else read_length(layout, source)
    if length == NULL_LENGTH and layout.nullable:
        return None
    # An element of an array has at least one byte.
    if not 0 <= length <= source.end - source.position:
        return DECLINED
    if layout.kind == ARRAY:
        return read_array(layout.element, length, source, view)
    start = source.position
    source.position += length
    if layout.kind == RECORDS:
        return view[start : source.position]
    if layout.kind == BYTES:
        return PyBytes_FromStringAndSize(<const char*>source.data + start, length)
    if layout.kind == UUID:
        return uuid_at(<const char*>source.data + start)
    if length > STRING_BYTES_MAX:
        return DECLINED
    return PyUnicode_DecodeUTF8(<const char*>source.data + start, length, NULL)


cdef object uuid_at(const char* data):
    """Return the uuid with these 16 bytes. Successive requests often name the same topic, and share the object."""
    global last_uuid
    if memcmp(PyBytes_AS_STRING(last_uuid), data, 16):
        last_uuid = new_bytes(Uuid, PyBytes_FromStringAndSize(data, 16))
    return last_uuid


cdef object read_array(Layout element, Py_ssize_t count, Input* source, view):
    cdef list items = []
    for _ in range(count):
        item = read_value(element, source, view)
        if item is DECLINED:
            return DECLINED
        items.append(item)
    return items


cdef Py_ssize_t read_length(Layout layout, Input* source) noexcept:
    """Return the length of a string, of records or of an array. Any negative one but NULL_LENGTH is invalid."""
    cdef int size, shift
    cdef Py_ssize_t compact = 0
    if not layout.flexible:
        size = 2 if layout.kind == STRING else 4
        return read_integer(source, size) if size <= source.end - source.position else NO_LENGTH
    for shift in range(0, 28, 7):
        if source.position == source.end:
            break
        compact |= <Py_ssize_t>(source.data[source.position] & 0x7F) << shift
        source.position += 1
        if source.data[source.position - 1] < 0x80:
            return compact - 1
    return NO_LENGTH


cdef inline long long read_integer(Input* source, int size) noexcept:
    """Read a signed big-endian number. The caller has checked that its bytes are there."""
    cdef long long value = <signed char>source.data[source.position]
    cdef int index
    for index in range(1, size):
        value = value * 256 + source.data[source.position + index]
    source.position += size
    return value


# -- writing ---------------------------------------------------------------------------------------------------------

@cython.final
cdef class Output:
    """Does what ``codec.Writer`` does. ``size`` counts the bytes of ``segments`` too."""

    cdef unsigned char* data
    cdef Py_ssize_t filled
    cdef Py_ssize_t capacity
    cdef Py_ssize_t size
    cdef list segments

    def __cinit__(self):
        self.segments = []

    def __dealloc__(self):
        PyMem_Free(self.data)

    cdef unsigned char* extend(self, Py_ssize_t count) except NULL:
        """Add ``count`` bytes, and return where the caller has to write them."""
        cdef void* grown
        if self.filled + count >= self.capacity:
            grown = PyMem_Realloc(self.data, 2 * (self.filled + count) + 256)
            if grown == NULL:
                raise MemoryError
            self.data = <unsigned char*>grown
            self.capacity = 2 * (self.filled + count) + 256
        self.filled += count
        self.size += count
        return self.data + self.filled - count

    cdef int add_integer(self, long long value, int size) except -1:
        put_integer(self.extend(size), value, size)
        return 0

    cdef int add_buffer(self, content) except -1:
        cdef Py_buffer memory
        PyObject_GetBuffer(content, &memory, PyBUF_SIMPLE)
        try:
            memcpy(self.extend(memory.len), memory.buf, memory.len)
        finally:
            PyBuffer_Release(&memory)
        return 0

    cdef int end_segment(self) except -1:
        self.segments.append(PyBytes_FromStringAndSize(<const char*>self.data, self.filled))
        self.filled = 0
        return 0


def try_write(message, version, bytes prefix):
    """Return what ``codec.encode_segments`` returns, or None."""
    cdef Layout layout = layout_of(type(message), version)
    if layout is None:
        return None
    cdef Output output = Output.__new__(Output)
    output.add_buffer(prefix)
    if not write_message(layout, message, output):
        return None
    if output.filled:
        output.end_segment()
    return output.segments


def try_write_response(message, version, int correlation_id):
    """Return what ``frame.encode_response`` returns, or None."""
    cdef Layout layout = layout_of(type(message), version)
    cdef unsigned char length[4]
    if layout is None:
        return None
    cdef Output output = Output.__new__(Output)
    output.add_integer(0, 4)
    output.add_integer(correlation_id, 4)
    if layout.flexible:
        output.add_integer(0, 1)
    if not write_message(layout, message, output) or output.size >> 31:
        return None
    if output.segments:
        put_integer(length, output.size - 4, 4)
        output.segments[0] = length[:4] + output.segments[0][4:]
    else:
        put_integer(output.data, output.size - 4, 4)
    if output.filled:
        output.end_segment()
    return output.segments


cdef bint write_message(Layout layout, message, Output output) except -1:
    try:
        return write_value(layout, message, output)
    except (BufferError, TypeError, UnicodeEncodeError):
        return False


cdef bint write_value(Layout layout, value, Output output) except -1:
    """Return False if the value is left to the generated functions."""
    cdef const char* text
    cdef Py_ssize_t length
    if layout.kind == INTEGER:
        return write_integer(value, layout.size, output)
    if layout.kind == STRUCT:
        return type(value) is layout.cls and write_struct(layout, value, output)
    if layout.kind == BOOLEAN:
        return (value is True or value is False) and output.add_integer(value is True, 1) == 0
    if value is None:
        return layout.nullable and write_length(layout, NULL_LENGTH, output)
    if layout.kind == RECORDS:
        return write_length(layout, len(value), output) and write_records(value, output)
    if layout.kind == BYTES:
        return type(value) is bytes and write_length(layout, len(value), output) and output.add_buffer(value) == 0
    if layout.kind == UUID:
        return isinstance(value, bytes) and len(value) == 16 and output.add_buffer(value) == 0
    if layout.kind == STRING:
        text = PyUnicode_AsUTF8AndSize(value, &length)
        if length > STRING_BYTES_MAX or not write_length(layout, length, output):
            return False
        memcpy(output.extend(length), text, length)
        return True
    if type(value) is not list or not write_length(layout, len(<list>value), output):
        return False
    for item in <list>value:
        if not write_value(layout.element, item, output):
            return False
    return True


cdef bint write_struct(Layout layout, value, Output output) except -1:
    cdef Py_ssize_t index
    for index in range(len(layout.defaults)):
        if not PyObject_RichCompareBool(in_slot(value, layout.default_slots[index]), layout.defaults[index], Py_EQ):
            return False
    for index in range(len(layout.fields)):
        if not write_value(<Layout>layout.fields[index], in_slot(value, layout.slots[index]), output):
            return False
    if layout.flexible:
        output.add_integer(0, 1)
    return True


cdef bint write_integer(value, int size, Output output) except -1:
    cdef int overflow
    cdef long long number = PyLong_AsLongLongAndOverflow(value, &overflow)
    if overflow or (size < 8 and not -(1LL << 8 * size - 1) <= number < 1LL << 8 * size - 1):
        return False
    output.add_integer(number, size)
    return True


cdef bint write_length(Layout layout, Py_ssize_t length, Output output) except -1:
    cdef Py_ssize_t compact = length + 1
    if compact >> 31:
        return False
    if not layout.flexible:
        output.add_integer(length, 2 if layout.kind == STRING else 4)
        return True
    while compact > 0x7F:
        output.add_integer(compact & 0x7F | 0x80, 1)
        compact >>= 7
    output.add_integer(compact, 1)
    return True


cdef bint write_records(content, Output output) except -1:
    cdef Py_ssize_t length = len(content)
    if isinstance(content, (bytearray, memoryview)) or (isinstance(content, bytes) and length < INLINE_BYTES_MAX):
        output.add_buffer(content)
    elif length:
        output.end_segment()
        output.segments += getattr(content, "buffers", (content,))
        output.size += length
    return True


cdef inline void put_integer(unsigned char* target, long long value, int size) noexcept:
    cdef int index
    for index in range(size):
        target[index] = <unsigned char>(<unsigned long long>value >> 8 * (size - 1 - index))
