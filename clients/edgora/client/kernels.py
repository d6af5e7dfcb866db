"""Build orders for the bundled kernels from files and options, and convert their results to files.

| kernel     | file                                                    | options                       | result |
| sobel      | a picture                                               |                               | PNG    |
| blur       | a picture                                               | radius                        | PNG    |
| matmul     | JSON {"a": [[...]], "b": [[...]]}, or empty for random  | m, k, n, seed                 | JSON   |
| hashpuzzle | the header, any bytes                                   | bits, start, max_tries        | JSON   |
| nftcheck   | JSON {root, token, owner, index, count, path, metadata} |                               | JSON   |
| spin       | not read                                                | rounds, seed                  | JSON   |
| cachemiss  | not read                                                | pages, steps, seed            | JSON   |

A bundled kernel's arguments bound the fuel that it can use, so its orders never run out of fuel.
"""

from dataclasses import replace
from typing import Final

from edgora.client.account.orders import Order
from edgora.foundation.wording import format_bytes
from edgora.kernels import Kernel, load
from edgora.kernels.bundled import (
    Option,
    Options,
    demo_input,
    from_kernel_output,
    parse_options,
    to_kernel_input,
    to_kernel_output,
)
from edgora.kernels.images import Raster
from edgora.kernels.pictures import raster_input
from edgora.wire.errors import Refused
from edgora.wire.market.transactions import MAX_MODULE, MAX_PAGES
from edgora.wire.tasks.inputs import TaskInput
from edgora.wire.tasks.module import inspect, strip_custom_sections
from edgora.wire.tasks.runtimes import PAGE

__all__ = [
    "Option",
    "demo_input",
    "from_kernel_output",
    "order_for_input",
    "order_for_kernel",
    "order_for_module",
    "order_for_raster",
    "order_within_bounds",
    "parse_options",
    "to_kernel_input",
    "to_kernel_output",
]


_WASM_MAGIC: Final = b"\x00asm"
_GROWTH_PAGES: Final = 256
"""The pages (16 MiB) that a user's module gets by default in addition to its initial memory."""


def order_for_kernel(kernel: str, file: bytes, options: Options) -> Order:
    """Build an order for a bundled kernel, such as "sobel", from a file's content and options.

    Raises Refused if the file or an option does not suit the kernel.
    """
    return order_for_input(kernel, to_kernel_input(kernel, file, options))


def order_for_input(kernel: str, plaintext: bytes) -> Order:
    """Build an order for a bundled kernel from a packed input, with sufficient fuel, memory and output limits."""
    return replace(order_within_bounds(load(kernel), plaintext), label=kernel)


def order_within_bounds(loaded: Kernel, plaintext: bytes) -> Order:
    """Build an order for any kernel from a packed input, with the limits that its manifest gives."""
    manifest = loaded.manifest
    task = TaskInput.unpack(plaintext)
    values = manifest.unpack(task.args)
    data_octets = len(task.data)
    return Order(
        module=loaded.wasm,
        plaintext=plaintext,
        fuel_limit=manifest.fuel_limit(data_octets, values),
        output_octets=manifest.output_octets(data_octets, values),
        memory_pages=manifest.memory_pages(data_octets, values),
    )


def order_for_raster(kernel: str, raster: Raster, options: Options) -> Order:
    """Build an order for a picture kernel from a picture that is already decoded."""
    args, data = raster_input(load(kernel).manifest, raster, parse_options(options))
    return order_for_input(kernel, TaskInput(args, data).pack())


def order_for_module(
    module: bytes,
    data: bytes,
    options: Options,
    *,
    fuel_limit: int,
    output_octets: int,
    memory_pages: int | None = None,
) -> Order:
    """Build an order for your own WebAssembly program, with `data` as its input.

    A module above the size limit is sent without its debug data. Raises Refused if servers would not run the module.

    options: The only option is `args`, the program's arguments separated by spaces.
    memory_pages: The memory limit in pages of 64 KiB. None allows the module's initial memory plus 16 MiB.
    """
    if not module.startswith(_WASM_MAGIC):
        raise Refused("the module is not a WebAssembly binary", field="module", fix="assemble text to .wasm first")
    unknown = sorted(set(options) - {"args"})
    if unknown:
        raise Refused(f"a module of one's own has the option args only, not {unknown[0]}", field=unknown[0])
    if len(module) > MAX_MODULE:
        module = strip_custom_sections(module)
    args = b"\0".join(word.encode() for word in str(options.get("args", "")).split())
    try:
        initial_pages = inspect(module).memory_pages
    except Refused as error:
        error.field = "module"
        raise
    if memory_pages is None:
        memory_pages = min(initial_pages + _GROWTH_PAGES, MAX_PAGES)
    elif memory_pages < initial_pages:
        raise Refused(
            f"the module starts with {format_bytes(PAGE * initial_pages)} of memory; "
            f"{format_bytes(PAGE * memory_pages)} are offered",
            field="memory-pages",
            fix=f"give memory_pages={initial_pages} or more, or leave it out",
        )
    return Order(
        module=module,
        plaintext=TaskInput(args, data).pack(),
        fuel_limit=fuel_limit,
        output_octets=output_octets,
        memory_pages=memory_pages,
    )
