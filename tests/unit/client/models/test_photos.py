"""What a ready model is given for a photo, however that was saved."""

from io import BytesIO

import numpy as np
import pytest
from PIL import Image

from edgora.client.models.ready import Ready
from support.samples import small_models


@pytest.fixture(scope="module")
def ready(tmp_path_factory):
    return {
        task: Ready(task, small_models.ready(task, tmp_path_factory.mktemp(task)), {})
        for task in ("classify", "detect")
    }


def as_file(image, **options):
    file = BytesIO()
    image.save(file, "PNG", **options)
    return file.getvalue()


def test_every_form_of_a_photo_gives_the_same_pixels(ready, tmp_path):
    array = np.random.default_rng(0).integers(0, 256, (32, 48, 3), np.uint8)
    image, exif = Image.fromarray(array), Image.Exif()
    exif[0x0112] = 6  # the camera was held upright
    turned = as_file(image.rotate(90, expand=True), exif=exif)
    (tmp_path / "photo.png").write_bytes(turned)
    for photo in (
        array,
        image,
        image.convert("RGBA"),
        as_file(image),
        Image.open(BytesIO(turned)),
        tmp_path / "photo.png",
    ):
        inputs, size = ready["classify"].pixels(photo)
        assert size == (48, 32)
        np.testing.assert_array_equal(inputs["pixels"], array[None, :, 8:40])


@pytest.mark.parametrize(
    ("image", "colour"),
    [
        (Image.new("RGBA", (9, 9), (255, 0, 0, 0)), (255, 255, 255)),
        (Image.new("L", (9, 9), 7), (7, 7, 7)),
        (Image.new("I;16", (9, 9), 0x8000), (128, 128, 128)),
        (Image.new("CMYK", (9, 9), (255, 0, 0, 0)), (0, 255, 255)),
    ],
)
def test_other_modes_become_rgb(ready, image, colour):
    assert (ready["classify"].pixels(image)[0]["pixels"] == colour).all()


@pytest.mark.parametrize(
    ("size", "fitted"), [((400, 300), (32, 42)), ((100, 400), (64, 16)), ((1, 1), (32, 32)), ((100_000, 1), (1, 64))]
)
def test_any_proportions_fit_the_card(ready, size, fitted):
    image = Image.new("RGB", size)
    assert ready["detect"].pixels(image)[0]["pixels"].shape == (1, *fitted, 3)
    assert ready["classify"].pixels(image)[0]["pixels"].shape == (1, 32, 32, 3)
