"""Two hundred small Python scripts, each of which calls one function and prints its value."""

PORTABLE = (
    "sum(i * i for i in range(100 * n))",
    "pow(3, 1000 * n, 2**521 - 1) + 7 ** (40 * n)",
    "math.factorial(20 * n) // math.comb(20 * n, n)",
    "math.isqrt(10 ** (50 * n))",
    "math.fsum(1 / k for k in range(1, 50 * n)).hex()",
    "sum(fractions.Fraction(1, k) for k in range(1, 10 * n))",
    "decimal.Context(prec=20 * n).sqrt(2)",
    "statistics.median(k * k % 17 for k in range(9 * n))",
    "sorted((k * 7919 % 101, str(k)) for k in range(10 * n))",
    "heapq.nsmallest(n, (k * 31 % 47 for k in range(100)))",
    "collections.Counter('mississippi' * n).most_common(3)",
    "list(itertools.islice(itertools.permutations('abcde'), n, 9 * n, n))",
    "functools.reduce(lambda a, b: a * 31 + b & 0xFFFFFFFF, range(200 * n))",
    "(g := functools.cache(lambda k: k if k < 2 else g(k - 1) + g(k - 2)))(30 * n)",
    "re.findall(r'(\\w)\\1+', 'bookkeeper ' * n)",
    "json.loads(json.dumps({'k': [n, 1.5, None, 'é' * n]}))",
    "pickle.loads(pickle.dumps((n, b'x' * n, {n: [n]})))",
    "[hashlib.new(h, b'a' * 100 * n).hexdigest() for h in ('md5', 'sha256', 'sha3_256', 'blake2b')]",
    "zlib.crc32(zlib.decompress(zlib.compress(bytes(range(256)) * n)))",
    "base64.b85encode(struct.pack('<qd', -n, n / 3))",
    "datetime.date(2024, 2, 29) + datetime.timedelta(days=1000 * n)",
    "unicodedata.normalize('NFD', 'Åé한' * n).encode('utf-16')",
    "('žluťoučký' * n).encode('cp1250')",
    "textwrap.wrap('the quick brown fox ' * 4, 8 + n)",
    "list(csv.reader(io.StringIO('a,\"b,c\"\\n' * n)))",
    "dataclasses.astuple(dataclasses.make_dataclass('P', ['x', 'y'])(n, [n]))",
    "difflib.SequenceMatcher(None, 'abcd' * n, 'bcda' * n).ratio()",
    "str(ipaddress.ip_network('10.0.0.0/8')[1000 * n])",
    "random.Random(n).random()",
    "[e.tag for e in ElementTree.fromstring('<a>' + '<b/>' * n + '</a>')]",
)
"""These give the same value in any CPython."""
OF_THE_SANDBOX = (
    "[random.random() for _ in range(n)]",
    "os.urandom(4 * n)",
    "uuid.uuid4(), secrets.token_hex(n)",
    "list({str(k) for k in range(5 * n)}), hash('x' * n)",
    "[id(object()) for _ in range(n)], list({object() for _ in range(n)})",
    "time.sleep(n), time.time(), time.perf_counter(), datetime.datetime.now()",
    "struct.pack('<2d', math.inf * 0 * n, math.inf - math.inf), math.sin(1e9 * n), cmath.exp(1j * n)",
    "tempfile.mkdtemp(), pathlib.Path('out').write_text('x' * n), os.stat('out')",
    "sqlite3.connect(':memory:').execute('select random(), ?', (n,)).fetchall()",
    "gc.collect(), sys.getallocatedblocks() + n",
)
"""These differ from run to run outside it."""

_MODULES = (
    "base64 cmath collections csv dataclasses datetime decimal difflib fractions functools gc hashlib heapq io "
    "ipaddress itertools json math os pathlib pickle random re secrets sqlite3 statistics struct sys tempfile textwrap "
    "time unicodedata uuid zlib"
)


def script(expression: str, n: int) -> str:
    imports = [f"import {name}" for name in _MODULES.split() if f"{name}." in expression]
    imports += ["from xml.etree import ElementTree"] * ("ElementTree" in expression)
    return "\n".join((*imports, "def f(n):", f"    return {expression}", f"print(repr(f({n})))"))


SCRIPTS = [script(expression, n) for expression in (*PORTABLE, *OF_THE_SANDBOX) for n in range(1, 6)]
PORTABLE_SCRIPTS = SCRIPTS[: 5 * len(PORTABLE)]
