"""A local platform installs a runtime when it is first needed."""

import numpy as np
import pytest

from edgora import Refused
from support.runtimes.onnx_runtime import INSTALL_S, onnx_on_request
from support.samples.small_models import dense, reference, sample, save
from virtual import Virtual

pytestmark = [pytest.mark.tools("the runtime onnx"), pytest.mark.timeout(INSTALL_S)]


def test_the_first_model_waits_for_its_runtime_and_hears_of_a_failure(tmp_path, monkeypatch, capsys):
    with (
        onnx_on_request(tmp_path / "runtimes"),
        Virtual(settings={"install_on_request": True}) as platform,
        platform.client() as edge,
    ):
        model, inputs = edge.model(save(dense(), tmp_path / "m.onnx")), sample(dense())
        with monkeypatch.context() as patch:
            patch.setenv("PATH", "")
            with pytest.raises(Refused, match="the runtime onnx cannot be installed: npm"):
                model.run(inputs)
        assert not edge.journal.tasks()
        platform.sleep(10)
        capsys.readouterr()
        np.testing.assert_allclose(model.run(inputs)["y"], reference(dense(), inputs)["y"], atol=1e-4)
    assert "the platform installs the runtime onnx" in capsys.readouterr().err
