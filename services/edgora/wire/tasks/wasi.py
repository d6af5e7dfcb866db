"""The WASI preview 1 functions that modules may import, and which of them the classic runtime implements."""

from typing import Final

WASI_NAMESPACE: Final = "wasi_snapshot_preview1"

# WASI errno values.
_OK = 0
_BADF = 8
_NOTSUP = 58
_SPIPE = 70
_NOTCAPABLE = 76

# Parameter types are written as letters: i is i32, l is i64. Every function returns an errno, except proc_exit, which
# does not return.
IMPLEMENTED_FUNCTIONS: Final = {
    "args_get": "ii",
    "args_sizes_get": "ii",
    "environ_get": "ii",
    "environ_sizes_get": "ii",
    "clock_res_get": "ii",
    "clock_time_get": "ili",
    "fd_fdstat_get": "ii",
    "fd_read": "iiii",
    "fd_write": "iiii",
    "random_get": "ii",
}
"""The functions that the host implements, with their parameter types."""
STUB_FUNCTIONS: Final = {
    "fd_advise": ("illi", _NOTCAPABLE),
    "fd_allocate": ("ill", _NOTCAPABLE),
    "fd_close": ("i", _OK),
    "fd_datasync": ("i", _OK),
    "fd_fdstat_set_flags": ("ii", _NOTSUP),
    "fd_fdstat_set_rights": ("ill", _NOTCAPABLE),
    "fd_filestat_get": ("ii", _NOTCAPABLE),
    "fd_filestat_set_size": ("il", _NOTCAPABLE),
    "fd_filestat_set_times": ("illi", _NOTCAPABLE),
    "fd_pread": ("iiili", _NOTCAPABLE),
    "fd_prestat_dir_name": ("iii", _BADF),
    "fd_prestat_get": ("ii", _BADF),
    "fd_pwrite": ("iiili", _NOTCAPABLE),
    "fd_readdir": ("iiili", _NOTCAPABLE),
    "fd_renumber": ("ii", _NOTCAPABLE),
    "fd_seek": ("ilii", _SPIPE),
    "fd_sync": ("i", _OK),
    "fd_tell": ("ii", _SPIPE),
    "path_create_directory": ("iii", _NOTCAPABLE),
    "path_filestat_get": ("iiiii", _NOTCAPABLE),
    "path_filestat_set_times": ("iiiilli", _NOTCAPABLE),
    "path_link": ("iiiiiii", _NOTCAPABLE),
    "path_open": ("iiiiillii", _NOTCAPABLE),
    "path_readlink": ("iiiiii", _NOTCAPABLE),
    "path_remove_directory": ("iii", _NOTCAPABLE),
    "path_rename": ("iiiiii", _NOTCAPABLE),
    "path_symlink": ("iiiii", _NOTCAPABLE),
    "path_unlink_file": ("iii", _NOTCAPABLE),
    "poll_oneoff": ("iiii", _NOTSUP),
    "proc_raise": ("i", _NOTSUP),
    "sched_yield": ("", _OK),
    "sock_accept": ("iii", _NOTCAPABLE),
    "sock_recv": ("iiiiii", _NOTCAPABLE),
    "sock_send": ("iiiii", _NOTCAPABLE),
    "sock_shutdown": ("ii", _NOTCAPABLE),
}
"""The stubs that only return a fixed errno, as (parameter types, errno)."""
WASI_PARAMETERS: Final = {
    **IMPLEMENTED_FUNCTIONS,
    **{name: parameters for name, (parameters, _) in STUB_FUNCTIONS.items()},
    "proc_exit": "i",
}
"""The parameter types of all WASI preview 1 functions."""
WASI_FUNCTIONS: Final = frozenset(WASI_PARAMETERS)
