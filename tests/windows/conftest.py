import pytest


@pytest.fixture(autouse=True)
def _own_folder(tmp_path_factory, tmp_path, monkeypatch):
    monkeypatch.setenv("EDGORA_HOME", str(tmp_path_factory.getbasetemp() / "Zoë's home"))
    monkeypatch.chdir(tmp_path)
