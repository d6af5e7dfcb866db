"""The README's request as a plain FastAPI app, which encrypts, orders, meters and pays nothing."""

from operator import mul

from fastapi import FastAPI
from pydantic import BaseModel

__all__ = ["app"]

app = FastAPI()


class _Factors(BaseModel):
    a: list[list[float]]
    b: list[list[float]]


@app.post("/v1/run/matmul")
async def _matmul(factors: _Factors) -> dict[str, object]:
    columns = list(zip(*factors.b, strict=True))
    product = [[sum(map(mul, row, column)) for column in columns] for row in factors.a]
    return {"m": len(product), "n": len(columns), "c": product}
