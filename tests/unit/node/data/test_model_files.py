"""Which files a server's advert lists as models."""

from types import SimpleNamespace

from edgora.node.data.model_files import ModelFiles
from edgora.wire.market.transactions import FileRef

GRAPH, WEIGHTS, PHOTO, OTHER_PHOTO = (FileRef(bytes([i]) * 32, size) for i, size in enumerate((5, 900, 70, 70)))


def offer(*files, runtime="onnx"):
    return SimpleNamespace(runtime=runtime, files=files)


def test_it_lists_the_models_that_are_on_its_disk_and_not_their_inputs():
    disk = {GRAPH.id, WEIGHTS.id, PHOTO.id, OTHER_PHOTO.id}
    files = ModelFiles(disk.__contains__)
    files.task_opened(offer(PHOTO, runtime="wasi"))
    files.task_opened(offer(GRAPH, WEIGHTS, PHOTO))
    assert files.to_list(()) == (WEIGHTS.id,)
    files.task_opened(offer(GRAPH, WEIGHTS, OTHER_PHOTO))
    listed = files.to_list(())
    assert listed == (GRAPH.id, WEIGHTS.id)
    disk.remove(WEIGHTS.id)
    restarted = ModelFiles(disk.__contains__)
    assert files.to_list(listed) == restarted.to_list(listed) == (GRAPH.id,)


def test_of_more_models_than_an_advert_holds_it_lists_the_newest():
    files, models = ModelFiles(lambda _: True), [FileRef(bytes([i]) * 32, 1) for i in range(40)]
    for model in (*models, models[0]):
        files.task_opened(offer(model))
    assert files.to_list(()) == tuple(model.id for model in (models[0], *models[9:]))
