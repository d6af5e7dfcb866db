"""The gateway's kernels as a plain FastAPI app, which encrypts, orders, meters and pays nothing."""

import io
from operator import mul

import msgspec
import numpy as np
from fastapi import FastAPI, Request, Response
from PIL import Image, ImageFilter
from pydantic import BaseModel

app = FastAPI()


class _Factors(BaseModel):
    a: list[list[float]]
    b: list[list[float]]


@app.post("/v1/run/matmul")
async def _matmul(factors: _Factors) -> dict[str, object]:
    columns = list(zip(*factors.b, strict=True))
    product = [[sum(map(mul, row, column, strict=True)) for column in columns] for row in factors.a]
    return {"m": len(product), "n": len(columns), "c": product}


@app.post("/large/matmul")
async def _large_matmul(request: Request) -> Response:
    factors = msgspec.json.decode(await request.body())
    product = np.array(factors["a"]) @ np.array(factors["b"])
    return Response(msgspec.json.encode({"c": product.tolist()}), media_type="application/json")


@app.post("/large/blur")
async def _blur(request: Request) -> Response:
    return _png(Image.open(io.BytesIO(await request.body())).filter(ImageFilter.BoxBlur(4)))


@app.post("/large/sobel")
async def _sobel(request: Request) -> Response:
    gray = np.pad(np.asarray(Image.open(io.BytesIO(await request.body())).convert("L"), np.float32), 1, "edge")
    down, across = gray[:-2] + 2 * gray[1:-1] + gray[2:], gray[:, :-2] + 2 * gray[:, 1:-1] + gray[:, 2:]
    magnitude = np.sqrt((down[:, 2:] - down[:, :-2]) ** 2 + (across[2:] - across[:-2]) ** 2)
    return _png(Image.fromarray(np.minimum(magnitude, 255).astype(np.uint8)))


def _png(picture: Image.Image) -> Response:
    picture.save(file := io.BytesIO(), "PNG")
    return Response(file.getvalue(), media_type="image/png")
