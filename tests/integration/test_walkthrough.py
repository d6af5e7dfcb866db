"""A node explains itself, and docs/protocol/walkthrough.md is executed as it stands."""

import re
import shutil
import struct
from pathlib import Path
from urllib.parse import urljoin

from integration.test_manual import blocks
from support.platforms import web


def test_the_walkthrough_gets_a_result_without_the_sdk(platform, tmp_path, monkeypatch, capsys):
    program = "".join(blocks("docs/protocol/walkthrough.md", "python"))
    assert "import edgora" not in program
    assert "from edgora" not in program
    shutil.copy(Path(__file__).parents[1] / "unit/compute/programs/shout.c.wasm", tmp_path / "program.wasm")
    monkeypatch.chdir(tmp_path)
    exec(program.replace("http://127.0.0.1:8100", platform.urls[0]), {})
    assert capsys.readouterr().out.splitlines() == ["0 b'HELLO, EDGE'", "SETTLED True"]


def test_the_walkthrough_runs_a_kernel_with_only_what_a_node_serves(platform):
    imports, *steps, _payment, kernel = blocks("docs/protocol/walkthrough.md", "python")
    program, count = re.subn(r"(?m)^(module|plaintext) = .*\n", "", "".join(steps))
    assert count == 2
    before, after = program.split("task = digest(")
    program = f"{imports}{kernel}{before}offer |= limits\ntask = digest({after}"
    exec(program.replace("http://127.0.0.1:8100", platform.urls[0]), names := {})
    assert names["kernel"]["result"].startswith("m, n (u32 each), then the product")
    assert struct.unpack("<IId", names["output"]) == (1, 1, 11.0)


def test_all_that_the_pages_of_a_node_name_is_on_that_node(platform):
    node = platform.urls[0]
    with web.client() as http:
        assert "/docs" in http.get(node).json()["links"]
        for path, least in (("/", 6), ("/docs", 4)):
            page = http.get(node + path, headers={"Accept": "text/html"})
            assert page.headers["content-security-policy"].startswith("default-src 'self';")
            named = set(re.findall(r"""(?:href=|src=|url: )["']([^"']+)""", page.text)) - {"data:,"}
            assert len(named) >= least
            for url in (urljoin(node + path, link) for link in named):
                assert url.startswith(f"{node}/")
                assert http.get(url).status_code == 200, url
        assert http.get(f"{node}/docs/__init__.py").status_code == 404
