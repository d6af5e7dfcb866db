"""The parts of wasmtime's C API that its Python package lacks, or offers too slowly.

`call_in_slices` runs a function on a stack of its own and returns to Python whenever a slice of fuel is used up. Only
there is the fuel count exact: machine code keeps it in a register, where an epoch interrupt cannot see it.

`host_function` and `FuelGauge` make a host call cost about 3 microseconds instead of 40.
"""

# ruff: noqa: SLF001  the package keeps its handles private

import ctypes
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from ctypes import POINTER, byref, c_bool, c_char_p, c_size_t, c_uint64, c_void_p
from pathlib import Path
from typing import Any, Final

import wasmtime
from wasmtime import _ffi as ffi
from wasmtime._extern import wrap_extern

# The library is opened again so that these prototypes do not replace the package's. Calls through PyDLL keep the GIL:
# a thread that releases it may wait 5 ms to get it back.
LIBRARY: Final = Path(ffi.dll._name)
"""The file of the wasmtime that this process has loaded."""
_QUICK: Final = ctypes.PyDLL(ffi.dll._name)
_BLOCKING: Final = ctypes.CDLL(ffi.dll._name)

HostCallback: Final = ctypes.CFUNCTYPE(c_size_t, c_size_t, c_size_t, POINTER(c_uint64), c_size_t)
"""(number, caller, values, count) -> a trap or 0. Each value takes two words; the result replaces the first value."""


def _declare(library: ctypes.CDLL, name: str, result: Any, *parameters: Any) -> Callable[..., Any]:
    function = library[f"wasmtime_{name}"]
    function.restype, function.argtypes = result, parameters
    return function


_P: Final = c_void_p
_call_async = _declare(_QUICK, "func_call_async", _P, _P, _P, _P, c_size_t, _P, c_size_t, _P, _P)
_call = _declare(_BLOCKING, "func_call", _P, _P, _P, _P, c_size_t, _P, c_size_t, _P)
_poll = _declare(_BLOCKING, "call_future_poll", c_bool, _P)
_delete_future = _declare(_QUICK, "call_future_delete", None, _P)
_set_slice = _declare(_QUICK, "context_fuel_async_yield_interval", _P, _P, c_uint64)
_get_fuel = _declare(_QUICK, "context_get_fuel", _P, _P, _P)
_set_fuel = _declare(_QUICK, "context_set_fuel", _P, _P, c_uint64)
_has_exception = _declare(_QUICK, "context_has_exception", c_bool, _P)
_new_function = _declare(_QUICK, "func_new_unchecked", None, _P, _P, HostCallback, c_size_t, _P, _P)
_get_export = _declare(_QUICK, "instance_export_get", c_bool, _P, _P, c_char_p, c_size_t, _P)
_new_trap = _declare(_QUICK, "trap_new", c_size_t, c_char_p, c_size_t)
_set_stack_size = _declare(_QUICK, "config_async_stack_size_set", None, _P, c_uint64)
_memory_data = _declare(_QUICK, "memory_data", c_size_t, _P, _P)
_memory_size = _declare(_QUICK, "memory_data_size", c_size_t, _P, _P)
_view_of = ctypes.PYFUNCTYPE(ctypes.py_object, _P, ctypes.c_ssize_t, ctypes.c_int)(
    ("PyMemoryView_FromMemory", ctypes.pythonapi)
)
_WRITABLE: Final = 0x200  # PyBUF_WRITE


def set_stack_size(config: wasmtime.Config, size: int) -> None:
    """Set the size of the stack on which `call_in_slices` runs a module and its host calls."""
    _set_stack_size(config.ptr(), size)


class FuelGauge:
    """Reads and sets the remaining fuel of a store. It must not outlive the store."""

    def __init__(self, store: wasmtime.Store) -> None:
        self._context = ctypes.cast(store._context(), c_void_p)
        self._value = c_uint64()
        self._pointer = byref(self._value)

    def get(self) -> int:
        _get_fuel(self._context, self._pointer)
        return self._value.value

    def set(self, fuel: int) -> None:
        """Set the remaining fuel. This also begins a new slice."""
        _set_fuel(self._context, fuel)


@contextmanager
def _on_any_stack() -> Iterator[None]:
    """Tell Python that all of memory is this thread's stack.

    It takes a host call on the module's stack for one that is about to overflow its own, and then frees no container:
    a run's garbage would grow without end, and its views would keep files from growing.
    """
    api = ctypes.pythonapi
    state = _P(ctypes.PYFUNCTYPE(_P)(("PyThreadState_Get", api))())
    api.PyUnstable_ThreadState_SetStackProtection(state, _P(1), c_size_t(sys.maxsize))
    try:
        yield
    finally:
        ctypes.PYFUNCTYPE(None, _P)(("PyUnstable_ThreadState_ResetStackProtection", api))(state)


def _values_of(arguments: tuple[int, ...]) -> tuple[Any, Any]:
    """Return the i32 arguments of a call, and the place of its result."""
    values = (ffi.wasmtime_val_t * (len(arguments) + 1))()  # zeroed, and the kind 0 is i32
    for value, argument in zip(values, arguments, strict=False):
        value.of.i32 = argument
    return values, values[len(arguments)]


def call(store: wasmtime.Store, function: wasmtime.Func, arguments: tuple[int, ...], *, returns: bool) -> int:
    """Like `call_in_slices`, in one piece on this thread's stack. The package would first look up the function's type."""
    (values, result), trap = _values_of(arguments), POINTER(ffi.wasm_trap_t)()
    error = _call(store._context(), byref(function._func), values, len(arguments), byref(result), returns, byref(trap))
    if ctypes.cast(trap, _P).value:
        raise wasmtime.Trap._from_ptr(trap)
    if error:
        raise wasmtime.WasmtimeError._from_ptr(ctypes.cast(error, POINTER(ffi.wasmtime_error_t)))
    return int(result.of.i64)


@_on_any_stack()
def call_in_slices(
    store: wasmtime.Store,
    function: wasmtime.Func,
    arguments: tuple[int, ...],
    *,
    returns: bool,
    slice_fuel: int,
    between: Callable[[], None],
) -> int:
    """Call a function of i32 arguments, and `between` after each slice. An exception of `between` ends the call.

    Return the bits of the result, or 0 if it `returns` none. Raises wasmtime.Trap or wasmtime.WasmtimeError.
    """
    values, result = _values_of(arguments)
    trap, error = POINTER(ffi.wasm_trap_t)(), POINTER(ffi.wasmtime_error_t)()
    context = store._context()
    _set_slice(context, slice_fuel)
    future = _call_async(
        context, byref(function._func), values, len(arguments), byref(result), returns, byref(trap), byref(error)
    )
    try:
        while not _poll(future):
            between()
    finally:
        _delete_future(future)  # unwinds the module's stack if it has not finished
    if ctypes.cast(trap, _P).value:
        raise wasmtime.Trap._from_ptr(trap)
    if ctypes.cast(error, _P).value:
        raise wasmtime.WasmtimeError._from_ptr(error)
    return int(result.of.i64)


def has_exception(store: wasmtime.Store) -> bool:
    """Whether the last call ended with a WASM exception that nothing caught."""
    return bool(_has_exception(store._context()))


def host_function(store: wasmtime.Store, kind: wasmtime.FuncType, callback: Any, number: int) -> wasmtime.Func:
    """Make a function that calls a HostCallback with `number`. The callback must outlive the store."""
    function = ffi.wasmtime_func_t()
    _new_function(store._context(), kind.ptr(), callback, number, None, byref(function))
    return wasmtime.Func._from_raw(function)


def new_trap() -> int:
    """Return a trap for a HostCallback to end the call with."""
    return int(_new_trap(b"ended", 5))


def memory_view(store: wasmtime.Store, memory: wasmtime.Memory) -> tuple[int, memoryview]:
    """Return the address of a memory and its present bytes, uncopied. The view must not be used after the store."""
    context, handle = store._context(), byref(memory._memory)
    address, size = _memory_data(context, handle), _memory_size(context, handle)
    return address, _view_of(address, size, _WRITABLE) if size else memoryview(bytearray())


def export(store: wasmtime.Store, instance: wasmtime.Instance, name: str) -> Any:
    """Return one export of an instance. Raises KeyError."""
    item, encoded = ffi.wasmtime_extern_t(), name.encode()
    if not _get_export(store._context(), byref(instance._instance), encoded, len(encoded), byref(item)):
        raise KeyError(name)
    return wrap_extern(item)
