"""Count the primes below 100,000. The servers share the work, and each part is metered and paid."""

from math import isqrt

from edgora import Client


def count_primes(numbers: range) -> int:
    return sum(n > 1 and all(n % divisor for divisor in range(2, isqrt(n) + 1)) for n in numbers)


with Client() as edge:
    parts = [range(start, start + 25_000) for start in range(0, 100_000, 25_000)]
    print(sum(edge.map(count_primes, parts)))
