"""Workers of installed models that see an L2 cache of another size than this machine's. It needs gcc."""

import subprocess
from contextlib import closing, contextmanager
from unittest import mock

from edgora.compute.runtimes.own_models import pool
from edgora.compute.runtimes.own_models.runtime import ClassesInUse, ServedModel
from edgora.compute.sandbox import Sandbox
from edgora.compute.stop import Stop

_SOURCE = """#include <unistd.h>
long __sysconf(int);
long sysconf(int name) { return name == _SC_LEVEL2_CACHE_SIZE ? SIZE : __sysconf(name); }
"""


@contextmanager
def served_with_cache(size, models, card, folder, *, heeds_it=False):
    """Yield a sandbox and its class of the model. With `heeds_it`, onnxruntime's switches are left as they come."""
    library = folder / f"cache-{size}.so"
    command = ["gcc", "-shared", "-fPIC", f"-DSIZE={size}", "-xc", "-", "-o", library]
    subprocess.run(command, input=_SOURCE, text=True, check=True)
    variables = {name: value for name, value in pool._ENVIRONMENT.items() if not (heeds_it and "FLASH" in name)}
    with mock.patch.object(pool, "_ENVIRONMENT", variables | {"LD_PRELOAD": str(library)}):
        worker = pool.Worker(models.home(card), Stop())
        with closing(pool.Pool(models.home(card), worker.mark, 1, worker)) as workers:
            classes, model_class = ClassesInUse(), card.model_class(worker.mark)
            classes.add(ServedModel(model_class, card, workers))
            yield Sandbox(classes=classes), model_class.runtime
