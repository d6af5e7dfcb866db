"""The script of a function's task. Every task compiles it, so it only loads `calls`, which comes first on stdin."""

import marshal
import pickle
import sys
import zlib
from importlib.util import MAGIC_NUMBER

source, magic, code = pickle.load(sys.stdin.buffer)  # noqa: S301 - inside the sandbox, from the task's owner
if magic == MAGIC_NUMBER:
    exec(marshal.loads(zlib.decompress(code)))  # noqa: S102, S302 - as above
else:
    exec(compile(zlib.decompress(source), "<edgora calls>", "exec"))  # noqa: S102 - as above
