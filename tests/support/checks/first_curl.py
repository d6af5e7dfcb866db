"""The first line of docs/gateway.md, run by the real curl against any gateway."""

import re
import shlex
import subprocess
from io import BytesIO
from pathlib import Path

from PIL import Image

from edgora.kernels.bundled import to_kernel_input, to_kernel_output, verify_output
from edgora.kernels.images import photo
from support.platforms import web

PAGE = Path(__file__).parents[3] / "docs" / "gateway.md"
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


def assert_allocator_solves(url: str) -> None:
    answer = web.post(f"{url}/problems/baas/solve", content='{"solver": "ddqn"}')
    assert answer.json().get("objective"), answer.text
    assert web.get(f"{url}/jobs", headers={"Host": "site.invalid"}).status_code == 403


OWN_PAGE = "http://localhost:3000"
"""A developer's page, for EDGORA_CORS_ORIGINS."""


def assert_own_page_is_admitted(*, node: str, gateway: str, allocator: str, board: str, chain: str = "") -> None:
    reads = (f"{node}/v1/info", f"{gateway}/v1/programs", f"{allocator}/jobs", f"{board}/static/edgora/page.js")
    for origin in (OWN_PAGE, "http://localhost:3001"):
        with web.client(headers={"Origin": origin}) as http:
            answers = [http.get(url) for url in reads]
            if chain:
                answers.append(http.post(chain, json={"jsonrpc": "2.0", "id": 1, "method": "eth_chainId"}))
        for answer in answers:
            is_read = answer.is_success and answer.headers.get("access-control-allow-origin") in {origin, "*"}
            assert is_read == (origin == OWN_PAGE), (origin, answer.url, answer.status_code)


def printed_urls(said: str) -> dict[str, str]:
    """Return the URLs that `edgora up` or `edgora demo --serve` has printed, with the first node's."""
    return dict(re.findall(r"^(node|gateway|allocator|board|chain)(?: 0)?: (http://[\d.:]+)", said, re.MULTILINE))
