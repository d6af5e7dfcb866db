import pytest


@pytest.fixture
def own_cache(tmp_path, monkeypatch):
    monkeypatch.setenv("EDGORA_MODEL_CACHE", str(tmp_path / "converted"))
