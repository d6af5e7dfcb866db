"""The client in JavaScript runs ready models in the sandbox: it hands them to a server once, and learns their fuel."""

import json
from pathlib import Path

import pytest

from edgora.client.models.cards import DEFAULTS, folder_for
from integration.test_js_tasks import install_package, node
from integration.test_manual import blocks
from support.platforms.board_platform import BoardPlatform
from support.runtimes.onnx_runtime import INSTALL_S, onnx_on_request
from support.samples import small_models

pytestmark = pytest.mark.timeout(INSTALL_S)

MORE = """
const again = await ue.quote(classify, pixels);
const second = await ue.compute(classify, pixels, { agreed: again, resumable: false });
const refusal = (options) => ue.compute(classify, pixels, options).catch(({ field }) => field);
const refused = [await refusal({ runtime: "native" }), await refusal({ maxCost: again.maximum / 2n }), await refusal({ top: 0 })];
const [embed, long] = [await ue.model(classify.url.replace("classify", "embed")), "red ".repeat(17)];
refused.push(await ue.compute(embed, long).catch(({ field }) => field));
await ue.quote(embed, long, { truncate: true });
const { uploaded, fuelUsed } = second;
console.log(JSON.stringify({ uploaded, fuelUsed, expected: again.expectedFuel, limit: again.fuelLimit, refused, ue: ue.address }));
"""


def test_the_manuals_example_runs_in_a_sandbox_that_is_installed_for_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("EDGORA_MODEL_CACHE", str(tmp_path / "cache"))
    for task in ("classify", "embed"):
        small_models.ready(task, folder_for(*DEFAULTS[task][:2]))
    program = next(block for block in blocks("docs/javascript.md", "js") if "ue.model(" in block)
    with onnx_on_request(tmp_path / "runtimes"), BoardPlatform("market.prefer=", paced=False) as platform:
        program = program.replace("http://127.0.0.1:8100", platform.urls[0])
        (tmp_path / "models.mjs").write_text(program.replace("http://127.0.0.1:8080", platform.url) + MORE)
        label, vectors, more = node("models.mjs", folder=install_package(tmp_path)).splitlines()
        told = json.loads(more)
        assert len(platform.json(f"/v1/tasks?ue={told['ue']}")["items"]) == 3, "what is refused is not signed"
    assert label.startswith("red, in the runtime onnx, for ")
    assert vectors == "2 4"
    assert (told["uploaded"], told["refused"]) == (0, ["runtime", "maxCost", "top", "truncate"])
    assert told["fuelUsed"] == told["expected"] < told["limit"] < 2 * told["expected"]
