"""Small scripts, each with a function `f` and perhaps `ARGS`. A server must give what `f(*ARGS)` gives at home."""

import re
import sys
from itertools import cycle

from support.plugins.sizes import sized

_SCRIPTS = """
# decimal rounding
decimal.setcontext(decimal.Context(prec=60, rounding=decimal.ROUND_HALF_UP))
def f(): return decimal.Decimal("2.665").quantize(decimal.Decimal("0.01")), decimal.Decimal(1) / 7
# decimal traps
decimal.getcontext().traps[decimal.DivisionByZero] = False
def f(x): return x / 0
ARGS = decimal.Decimal(1),
# recursion limit
sys.setrecursionlimit(20_000)
def f(n=3000): return 1 + f(n - 1) if n else 0
# digits of an int
sys.set_int_max_str_digits(0)
def f(): return len(str(7**9000))
# csv settings
csv.register_dialect("pipes", delimiter="|")
csv.field_size_limit(sys.maxsize)
def f(): return [len(cell) for row in csv.reader(["a|" + "b" * 200_000], "pipes") for cell in row]
# first weekday
calendar.setfirstweekday(calendar.SUNDAY)
def f(): return calendar.monthcalendar(2024, 2)[0]
# mpmath's precision
import mpmath
from mpmath import mp, mpf, sqrt, pi
mp.dps = 50
THIRD = mpf(1) / 3
def f(): return str(mpmath.sqrt(2)), str(sqrt(THIRD)), str(pi), mp.dps
# an assignment in a library
reprlib.aRepr.maxlist = 2
def f(): return reprlib.repr([1, 2, 3])
# maxsize as infinity
def f(): return min(sys.maxsize, 10**12), -sys.maxsize - 1, "sys.maxsize", list(itertools.islice("ab", sys.maxsize))
# maxsize as a size
def f(n=0):
    n = n or sys.maxsize
    return list(itertools.islice("ab", n)), list(collections.deque([1], maxlen=sys.maxsize))
# a change to an equal value
class Price: amount = None
PRICE = Price()
PRICE.amount = decimal.Decimal("2.5")
def f():
    PRICE.amount = round(PRICE.amount, 2)
    return PRICE
def shown(price): return price.amount
# a folder for output
def f(name):
    if not os.path.exists("data"): os.mkdir("data")
    return name
ARGS = "data/a.txt",
# a write after a slice with a step
import numpy
def f(a):
    a[0] = sum(a[::2])
    return a
ARGS = numpy.arange(4),
# registered with an own base
class Shape(abc.ABC): pass
@Shape.register
class Dot: pass
Shape.register(tuple)
def f(thing): return isinstance(thing, Shape), isinstance((), Shape), isinstance([], Shape)
ARGS = Dot(),
# registered with a standard base
@numbers.Number.register
class Money: pass
def f(): return isinstance(Money(), numbers.Number)
# subclasses
class Plugin: pass
class A(Plugin): pass
class B(Plugin): pass
class C(B): pass
def f(): return B.__name__, [kind.__name__ for kind in Plugin.__subclasses__() + B.__subclasses__()]
# a metaclass that registers
KINDS = []
class Meta(type):
    def __new__(meta, name, bases, body, *, table):
        kind = super().__new__(meta, name, bases, body | {"table": table, "size": len(body["columns"])})
        KINDS.append(name)
        return kind
    def __len__(kind): return kind.size
class Row(metaclass=Meta, table="rows"): columns = "ab"
def f(): return KINDS, Row.table, len(Row)
# a singleton by metaclass
class Single(type):
    made = {}
    def __call__(kind): return Single.made.setdefault(kind, super().__call__())
class Config(metaclass=Single): pass
Config().depth = 3
def f(): return Config().depth
# a singleton by new
class Config:
    only = None
    def __new__(kind):
        kind.only = kind.only or super().__new__(kind)
        return kind.only
Config().depth = 3
def f(given): return Config().depth, given is Config()
ARGS = Config(),
# a protocol
@typing.runtime_checkable
class Closable(typing.Protocol):
    def close(self): ...
def f(): return isinstance(3, Closable), isinstance(io.StringIO(), Closable)
# the types of fields
@dataclasses.dataclass
class Inner: x: int
@dataclasses.dataclass
class Outer:
    inner: Inner
    more: list[Inner]
@dataclasses.dataclass
class Wider(Outer): y: dict
def f(): return [str(field.type) for field in dataclasses.fields(Wider)], list(Wider.__annotations__)
# hints as text
class Inner: pass
def g(a: "Inner", b: "typing.Literal[1]") -> list["Inner"]: ...
def f(): return str(typing.get_type_hints(g))
# a signature
def g(a: pathlib.PurePosixPath, b: fractions.Fraction): ...
def f(): return [each.annotation("1/2") for each in inspect.signature(g).parameters.values()]
# a typed dict
class Options(typing.TypedDict, total=False):
    depth: int
    name: typing.Required[str]
def f(): return Options.__total__, Options.__required_keys__, Options.__optional_keys__
# a new type
UserId = typing.NewType("UserId", int)
def f(): return UserId(2), UserId.__name__
# an attrs class
import attrs
@attrs.define
class Point:
    x: int = attrs.field(converter=int, validator=attrs.validators.ge(0))
    tags: list = attrs.Factory(list)
@attrs.frozen(order=True)
class Key: name: str
def f(point):
    point.x = "4"
    return attrs.evolve(point), attrs.asdict(Point("2")), attrs.fields(Point).x.type, {Key("a")}, Key("a") < Key("b")
ARGS = Point(1),
# a decorator of cachetools
import cachetools, cachetools.func
@cachetools.cached(cachetools.LRUCache(8), lock=threading.Lock())
def double(n): return 2 * n
@cachetools.func.lru_cache(4)
def triple(n): return 3 * n
double(1)
def f(): return double(1), double(4), triple(2), len(double.cache)
# a decorator of toolz
import toolz
@toolz.memoize
def square(n): return n * n
def f(): return toolz.compose(str, square)(5)
# a sorted list
from sortedcontainers import SortedList
def f(numbers): return list(numbers + [2])
ARGS = SortedList([3, 1], key=lambda n: -n),
# networkx
import networkx
def f(graph): return networkx.shortest_path_length(graph, 0, 4)
ARGS = networkx.path_graph(5),
# made classes
Made = dataclasses.make_dataclass("Made", ["x"])
Kind = type("Other", (), {"size": 3})
Level = enum.Enum("Level", "LOW HIGH")
def f(): return Made(1), Kind.__name__, Kind.size, Level.HIGH
# old defaults of a named tuple
Row = collections.namedtuple("Row", "a b")
Row.__new__.__defaults__ = (0,)
def f(): return Row(1)
# a flag's boundary
class Mode(enum.Flag, boundary=enum.CONFORM): READ = 1
Mode._table = 5
def f(): return Mode(3), Mode._table
# an enum with labels
class Code(int, enum.Enum):
    def __new__(kind, number, label):
        member = int.__new__(kind, number)
        member._value_, member.label = number, label
        return member
    OK = 200, "fine"
    @classmethod
    def _missing_(kind, value): return kind.OK
def f(): return Code(1).label, Code.OK + 1
# descriptors
class Positive:
    def __set_name__(self, owner, name): self.name = "_" + name
    def __get__(self, it, owner=None): return getattr(it, self.name)
    def __set__(self, it, value): setattr(it, self.name, abs(value))
class Box:
    side = Positive()
    def scale(self, by, plus=0): return self.side * by + plus
    twice = functools.partialmethod(scale, 2, plus=1)
    @functools.singledispatchmethod
    def kind(self, value): return "any"
    @kind.register
    def _(self, value: int): return "int"
def f():
    box = Box()
    box.side = -2
    return box.twice(), box.kind(1), box.kind("")
# an argument that is a global
class Unit: pass
METRE, FOOT = Unit(), Unit()
FACTORS = {METRE: 1, FOOT: 0.3048}
def f(unit): return unit == FOOT, FACTORS[unit]
ARGS = FOOT,
# a list that is a global
SEEN, DATA = [], bytearray(1)
def f(seen, data):
    seen.append(1)
    data[0] = 7
    return SEEN, DATA
ARGS = SEEN, DATA
# a global as the result
class Unit:
    def __init__(self): self.names = ["foot", 0.3]
FOOT, NOTHING = Unit(), object()
def f(given=NOTHING): return FOOT, NOTHING, given is NOTHING
# counts and repeats that have begun
def f(*them): return [list(itertools.islice(each, 3)) for each in them]
ARGS = itertools.count(5), itertools.count(0.5, 2), itertools.count(2**70), itertools.count(3, -1), itertools.repeat(int), itertools.repeat("a", 3)
list(map(next, ARGS))
# a library's marker
from dataclasses import MISSING
@dataclasses.dataclass
class Point: x: int
def f(): return dataclasses.fields(Point)[0].default is MISSING
# a marker that pickles as its name
class Nothing:
    def __reduce__(self): return "NOTHING"
NOTHING = Nothing()
def f(given): return given is NOTHING
ARGS = NOTHING,
# one object twice in the result
def f():
    row, queue = [b"a"], collections.deque()
    return [row, {"row": row}, queue, queue, b"b"]
def shown(result): return result, result[0] is result[1]["row"], result[2] is result[3]
# a tree with parents
class Node:
    def __init__(self, parent):
        self.parent, self.children = parent, []
        parent and parent.children.append(self)
def f(): return Node(Node(Node(None))).parent
def shown(node): return node.children[0].parent is node, node.parent.children == [node]
# an object with a pattern and functions
def lower(word): return word.lower()
class Counter:
    def __init__(self): self.word, self.steps, self.lock = re.compile("[a-z]+", re.I), [lower, str.strip], threading.Lock()
    def feed(self): self.done = self.feed
def f(counter):
    counter.feed()
    return counter
ARGS = Counter(),
def shown(it): return it.word, it.steps == [lower, str.strip], it.lock.locked(), it.done == it.feed
# views of a dict
PRICES = {}
ITEMS, FIXED = PRICES.items(), types.MappingProxyType(PRICES)
def f():
    PRICES["tea"] = 5
    return ITEMS, FIXED, PRICES.keys(), PRICES.values()
# a method of one instance
class Box: pass
def size(self): return HEADER.size
BOX, HEADER = Box(), struct.Struct("<IH")
BOX.size = types.MethodType(size, BOX)
def f(): return BOX.size()
# a tree of default dicts
def tree(): return collections.defaultdict(tree)
def f(): return tree()["a"]
# a frozen exception
@dataclasses.dataclass(frozen=True)
class BadRow(Exception): row: int
def f(): raise BadRow(4)
# today
def f(then): return abs(datetime.datetime.now(datetime.UTC) - then).days, time.gmtime().tm_year >= then.year
ARGS = datetime.datetime.now(datetime.UTC),
# a sleep
async def nap(): return await asyncio.wait_for(asyncio.sleep(0.001, "woke"), 1000)
def f(): return asyncio.run(nap())
# a secret choice
from secrets import choice
def f(): return choice("aa")
# a variable by its text
LIMIT = 4
def f(): return globals().get("LIMIT"), eval("LIMIT + 1")
# methods that are never called
import numpy
class Model:
    def score(self, x): return self.__twice(x) + getattr(self, "step_" + "one")()
    def __twice(self, x): return 2 * x
    def step_one(self): return 1
    def plot(self): return numpy.zeros(3)
    def show(self):
        import subprocess
        self.plot()
def f(model): return model.score(2)
ARGS = Model(),
"""

_CLASSES = """
class Window(collections.deque):
    def __init__(self, size): super().__init__(range(9), size)
class Groups(collections.defaultdict):
    def __init__(self): super().__init__(list, a=[1])
class Doubled(dict):
    def __setitem__(self, key, value): super().__setitem__(key, 2 * value)
class Recent(collections.OrderedDict):
    def __init__(self, most): super().__init__(most=most)
    def __repr__(self): return repr(list(self.items()))
class Dotted(dict): __getattr__ = dict.__getitem__
class Bunch(dict):
    def __init__(self): self.__dict__ = self; self.a = 1
    def __repr__(self): return repr((self.a, vars(self) is self))
class Backwards(list):
    def __iter__(self): return reversed(self)
class Kelvin(float):
    def __new__(kind, celsius): return super().__new__(kind, celsius + 273)
class Vector(tuple):
    def __new__(kind, *parts): return super().__new__(kind, parts)
class Quoted(str):
    def __new__(kind, text): return super().__new__(kind, f"<{text}>")
class Day(datetime.date): pass
class Cents(decimal.Decimal):
    def __repr__(self): return f"{self} cents"
class Tally(collections.Counter): pass
class Tags(set): pass
class Proxy:
    def __init__(self, inner): self.inner = inner
    def __getattr__(self, name): return getattr(self.inner, name)
    def __repr__(self): return self.upper()
class Fixed:
    __slots__ = "x",
    def __init__(self, x): object.__setattr__(self, "x", x)
    def __setattr__(self, name, value): raise AttributeError(name)
    def __repr__(self): return f"Fixed({self.x})"
class Lacking(ValueError):
    def __init__(self, what): super().__init__(f"{what} is lacking")
class Lines(collections.UserList): pass
class Pair(typing.NamedTuple): left: int
class Side(enum.Enum): LEFT = 1
@dataclasses.dataclass(frozen=True, slots=True)
class Point: x: int
def looped():
    items = [1]
    items.append(items)
    return items
"""
_VALUES = (
    *("Window(3)", "Groups()", "Doubled(a=1)", "Recent(2)", "Dotted(a=1)", "Bunch()", "Backwards([1, 2])", "Kelvin(1)"),
    *("Vector(1, 2)", "Quoted('a')", "Day(2024, 2, 29)", "Cents(5)", "Tally('aab')", "Tags([1])", "Proxy('a')"),
    *("Fixed(1)", "Lacking('salt')", "Lines([1])", "Pair(1)", "Side.LEFT", "{Point(1): Point}", "looped()"),
    *("re.compile('a+', re.I)", "{1: 2}.items()", "types.MappingProxyType({1: 2})", "(int, len, ...)"),
    *("collections.ChainMap({1: 2}, {})", "ipaddress.ip_network('10.0.0.0/8')", "argparse.Namespace(depth=2)"),
    *("datetime.time(1, tzinfo=datetime.timezone(datetime.timedelta(hours=1), 'CET'))", "collections.defaultdict(set)"),
    *("fractions.Fraction(1, 3)", "2**70", "-0.0", "bytearray(2)", "uuid.UUID(int=5)", "range(2**40)"),
)
_WAYS = {
    "as an argument": "def f(it): return it, repr(it)\nARGS = VALUE,",
    "as a variable": "IT = VALUE\ndef f(): return IT, repr(IT)",
    "in a closure": "f = (lambda it: lambda: (it, repr(it)))(VALUE)",
    "as a default": "def f(*, it=VALUE): return it, repr(it)",
    "in a class": "class Holder: it = [VALUE]\ndef f(): return Holder.it, repr(Holder.it)",
    "twice": "IT = VALUE\ndef f(it): return [it, IT, it]\nARGS = IT,",
    "made there": "def f(): return VALUE",
}
_REFUSED = """
# hashlib.pbkdf2_hmac
def f(): return hashlib.pbkdf2_hmac("sha256", b"word", b"salt", 10)
# _hashlib.scrypt
from hashlib import scrypt
def f(): return scrypt
# imghdr, which is not installed
def f(): import imghdr
# itertools.cycle
def f(colours): return next(colours)
ARGS = itertools.cycle("ab"),
# a lock is held
LOCK = threading.Lock()
LOCK.acquire()
def f(): return LOCK.locked()
# a.txt, which is not sent
def f(folder): return list(folder.glob("*.txt"))
ARGS = pathlib.Path("data"),
# data/a.txt, which is not sent
def f(name): return os.path.exists(name)
ARGS = "data/a.txt",
# for data/a.txt, which is not sent
def f(): return glob.glob("data/*.txt")
# data, which is not sent
FOLDER = "data/"
def f(): return list(os.walk(FOLDER))
# Model.plot uses subprocess
class Model:
    def show(self): self.plot()
    def plot(self): import subprocess
def f(model): model.show()
ARGS = Model(),
# another str than its value
class Colour(str, enum.Enum):
    def __new__(kind, number, text):
        member = str.__new__(kind, text)
        member._value_ = number
        return member
    RED = 1, "red"
def f(): return Colour.RED.upper()
"""


_LAZY_ANNOTATIONS = """
# annotations that name what is not there
if typing.TYPE_CHECKING: from nowhere import Frame
def f(x: Frame, y: list[Frame] = (), z: typing.Nothing = 0) -> Frame.Row: return x + 1
ARGS = 1,
# a class that names itself and a later one
@dataclasses.dataclass
class Node:
    next: Node | None
    leaf: Leaf
    other: Missing = 0
    count: typing.ClassVar[int] = 2
class Leaf(typing.NamedTuple): of: Missing; size: int = 1
class Row(typing.TypedDict): node: Node; other: Missing
def f(node): return Node(node, Leaf(Row(node=1))), [field.name for field in dataclasses.fields(Node)], Node.count
ARGS = Node(None, Leaf(0)),
# annotations that are read late
class Plain:
    size: Later
    if True: more: int
class Later: pass
def g(x: Later) -> int | None: pass
def f(): return typing.get_type_hints(Plain), str(typing.get_type_hints(g))
# annotations inside a function
def decorated(function):
    @functools.wraps(function)
    def wrapper(x: Missing): return function(x)
    return wrapper
@decorated
def f(x: Missing):
    def inner(y: Missing) -> Missing: return y
    class Local: size: int
    return inner(x), Local.__annotations__
ARGS = 2,
# type parameters and template strings
class Box[T]:
    item: T
    def get[U](self, other: U) -> T | U: return other
def f[T](x: T) -> T: return Box[int]().get(x), t"a{x}".values
ARGS = 3,
"""


def _with_imports(text):
    used = sys.stdlib_module_names.intersection(re.findall(r"(?<![.\w])(\w+)\.", text))
    return "".join(f"import {name}\n" for name in sorted(used)) + text + "\n"


def _by_heading(text):
    return {name: _with_imports(body) for name, body in (part.split("\n", 1) for part in text.split("\n# ")[1:])}


SCRIPTS = (
    _by_heading(_SCRIPTS)
    | _by_heading(_LAZY_ANNOTATIONS)
    | {
        f"{value} {way}": _with_imports(_CLASSES + text.replace("VALUE", value))
        for value, turn in zip(_VALUES, cycle(_WAYS.items()))
        for way, text in sized([turn], _WAYS.items())
    }
)
REFUSED = _by_heading(_REFUSED)
"""By the words of the refusal. The working folder has data/a.txt."""
