"""Functions as people write them. Each `case_` takes no argument, and must give the same here and on a server."""

import abc
import contextlib
import dataclasses
import enum
import functools
import math
import os.path
import re
import threading
import typing
import xml.etree.ElementTree  # noqa: ICN001 - a submodule that is reached through its package
from collections import Counter, namedtuple
from dataclasses import InitVar, dataclass, field
from math import gcd as common
from typing import ClassVar, NamedTuple

import numpy as np

LIMIT = 10
WORDS = {"pear", "fig", "plum"}
PATTERN = re.compile(r"\d+")
UNUSED = threading.Lock(), np.zeros(3)
double, triple = lambda x: 2 * x, lambda x: 3 * x
curried = lambda a, b=lambda: 5: lambda c: a + b() + c


def is_even(n):
    return n == 0 or is_odd(n - 1)


def is_odd(n):
    return n != 0 and is_even(n - 1)


def scaled(factor):
    def decorate(function):
        @functools.wraps(function)
        def wrapper(*args, **kwargs):
            return factor * function(*args, **kwargs)

        return wrapper

    return decorate


@scaled(3)
@scaled(LIMIT)
def area(width: np.ndarray, height=LIMIT, *, border=1) -> np.ndarray:
    return width * height + border


@functools.cache
def fibonacci(n):
    return n if n < 2 else fibonacci(n - 1) + fibonacci(n - 2)


@functools.singledispatch
def describe(value):
    return "something"


@describe.register
def _(value: int):
    return "a number"


@contextlib.contextmanager
def bracket(log):
    log.append("(")
    yield
    log.append(")")


def counter():
    count = 0

    def step():
        nonlocal count
        count += 1

    return step, lambda: count


STEP, COUNT = counter()


class Colour(enum.Enum):
    RED = 1
    GREEN = 2
    CRIMSON = 1  # noqa: PIE796 - an alias

    def other(self):
        return Colour.GREEN if self is Colour.RED else Colour.RED


class Planet(enum.Enum):
    EARTH = (6.0, 2.0)

    def __init__(self, mass, radius):
        self.mass, self.radius = mass, radius


class Mode(enum.IntFlag):
    READ = 4
    WRITE = 2


class Side(enum.StrEnum):
    LEFT = enum.auto()


@dataclass(frozen=True, order=True)
class Point:
    x: int
    y: int = 0
    dimensions: ClassVar[int] = 2

    @property
    def norm(self):
        return math.hypot(self.x, self.y)

    @classmethod
    def diagonal(cls, n):
        return cls(n, n)


Point.ORIGIN = Point(0)
CORNERS = {Point(-1), Point(-2)}  # their hashes are equal


@dataclass(slots=True)
class Route:
    stops: list[Point] = field(default_factory=list)
    scale: InitVar[int] = 1
    weights: np.ndarray | None = None
    length: int = field(init=False, default=0)
    colour: Colour = field(default=Colour.RED, kw_only=True)

    def __post_init__(self, scale):
        self.length += scale * len(self.stops)


@dataclass(slots=True)
class Tour(Route):
    name: str = "round"


class Pair(NamedTuple):
    left: int
    right: int = 7

    def total(self):
        return self.left + self.right


Row = namedtuple("Row", "key value")  # noqa: PYI024 - people write both
T = typing.TypeVar("T")


class Options(typing.TypedDict):
    depth: int


class Sized(typing.Protocol):
    def size(self) -> int: ...


@dataclass
class Box(typing.Generic[T]):  # noqa: UP046 - users write this too
    content: T


class Shape(abc.ABC):
    kinds: ClassVar[list] = []

    def __init_subclass__(cls, *, label):
        Shape.kinds.append(label)

    def __init__(self):
        self.__secret = 4

    @abc.abstractmethod
    def sides(self): ...

    def __hidden(self):
        return self.__secret

    def reveal(self):
        return self.__hidden()

    @staticmethod
    def square():
        return Square(2)


@functools.total_ordering
class Square(Shape, label="square"):
    def __init__(self, side):
        super().__init__()
        self.side = side

    def sides(self):
        return 4

    @functools.cached_property
    def area(self):
        return self.side**2

    def __eq__(self, other):
        return isinstance(other, Square) and vars(self) == vars(other)

    def __hash__(self):
        return self.side

    def __lt__(self, other):
        return self.side < other.side

    def __call__(self):
        return self.side


class Stack(list):
    def top(self):
        return self[-1]


class Overdrawn(ValueError):
    def __init__(self, account, amount):
        super().__init__(f"{account} lacks {amount}")
        self.amount = amount


def withdraw(amount):
    try:
        return {}["savings"]
    except KeyError as error:
        raise Overdrawn("Ann", amount) from error


def case_helpers_and_constants():
    return [n for n in range(LIMIT) if is_even(n)], common(12, 18), sorted(WORDS), PATTERN.findall("a1b22")


def case_imports():
    import json
    from itertools import pairwise

    tag = xml.etree.ElementTree.fromstring("<a/>").tag
    return json.dumps(list(pairwise("abc"))), os.path.basename("a/b"), tag, Counter("aab")


def case_lambdas():
    return double(5), triple(5), curried(1)(2)


def case_decorators():
    with bracket(log := []):
        log.append(area(2, border=0))
    return log, area.__name__, fibonacci(80), describe(1), describe("")


def case_closures_share_their_variables():
    before = COUNT()
    STEP()
    return COUNT() - before


def case_enums():
    return Colour.CRIMSON.other(), list(Colour), Planet.EARTH.mass, Mode.READ | Mode.WRITE, Side.LEFT, f"{Side.LEFT}"


def case_dataclasses():
    point = dataclasses.replace(Point.diagonal(3), y=4)
    tour = Tour([point, Point.ORIGIN], 5, colour=Colour.GREEN)
    return point.norm, repr(point), point > Point(3), CORNERS, tour, dataclasses.asdict(tour), Box[int](1).content


def case_frozen():
    try:
        Point(1).x = 2
    except dataclasses.FrozenInstanceError:
        return Point.dimensions


def case_named_tuples():
    return Pair(1), Pair(1).total(), Row("a", 1)._replace(value=2), Options(depth=1), Sized.__name__


def case_classes():
    square = Shape.square()
    return square.area, square.reveal(), square >= Square(1), square, Shape.kinds, Stack([1, 2]), Square


def case_abstract():
    try:
        Shape()
    except TypeError:
        return "abstract"


def case_nested_class():
    @dataclass
    class Local:
        n: int = LIMIT

    text = """two
lines"""
    return Local().n, text


def case_a_lock_needs_no_thread():
    lock = threading.Lock()
    with lock:
        return 1


def case_optional_import():
    try:
        import no_such_module
    except ImportError:
        return None
    return no_such_module


case_partial = functools.partial(area, 2, border=5)
case_method = Square(3).reveal
case_class_method = functools.partial(Point.diagonal, 2)
case_callable_object = Square(9)
case_built_in = functools.partial(pow, 2, 100)
