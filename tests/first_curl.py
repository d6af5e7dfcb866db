"""The first line of docs/gateway.md, run by the real curl against any gateway."""

import re
import shlex
import subprocess
from io import BytesIO
from pathlib import Path

from PIL import Image

from edgora.kernels.bundled import to_kernel_input, to_kernel_output, verify_output
from edgora.kernels.images import photo

PAGE = Path(__file__).parents[1] / "docs" / "gateway.md"
URL_IN_THE_MANUAL = "http://127.0.0.1:8070"


def jpeg() -> bytes:
    file = BytesIO()
    Image.open(BytesIO(photo())).convert("RGB").resize((160, 120)).save(file, "JPEG")
    return file.getvalue()


def assert_edges(picture: bytes, edges: bytes) -> None:
    assert edges.startswith(b"\x89PNG"), edges[:500]
    assert verify_output("sobel", to_kernel_input("sobel", picture, {}), to_kernel_output("sobel", edges))


def assert_curl_returns_edges(url: str, folder: Path) -> None:
    line = re.findall(r"^curl .*/sobel .*", PAGE.read_text(), re.MULTILINE)[0]
    (folder / "photo.jpg").write_bytes(jpeg())
    subprocess.run(
        [*shlex.split(line.replace(URL_IN_THE_MANUAL, url)), "-sS", "--noproxy", "*"], cwd=folder, check=True
    )
    assert_edges(jpeg(), (folder / "edges.png").read_bytes())
