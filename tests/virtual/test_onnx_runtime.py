"""Models on a platform: audited to the bit, and loaded once for all users or once for each owner."""

from unittest import mock

import numpy as np
import pytest

from edgora.compute.runtimes.wasi.snapshots import Snapshots
from support.runtimes.onnx_runtime import INSTALL_S, onnx_offered
from support.samples import small_models
from virtual import Virtual

pytestmark = [pytest.mark.tools("the runtime onnx"), pytest.mark.timeout(INSTALL_S)]


def test_users_share_the_snapshot_of_a_public_model_and_not_of_a_sealed_one(tmp_path):
    model = small_models.dense()
    path, inputs = small_models.save(model, tmp_path / "m.onnx", external=True), small_models.sample(model)
    expected = small_models.reference(model, inputs)["y"]
    with (
        mock.patch.object(Snapshots, "use", autospec=True, side_effect=Snapshots.use) as used,
        onnx_offered(),
        Virtual() as platform,
    ):
        wallets = platform.funded_all(2, 10**18)
        for public, snapshots in ((True, 1), (False, 2)):
            used.reset_mock()
            for wallet in wallets:
                with platform.client(wallet) as edge:
                    remote = edge.model(path, public=public, verify=True)
                    for _ in range(2):
                        outputs = remote.run(inputs)
                        np.testing.assert_allclose(outputs["y"], expected, rtol=0, atol=1e-4)
                        assert len(set(outputs.result.servers)) >= 2
            assert len({call.args[1] for call in used.call_args_list}) == snapshots
