"""Scale and crop a photo as a model's card says."""

from PIL import Image

from edgora.client.models.cards import Picture


def fitted(image: Image.Image, picture: Picture) -> Image.Image:
    """Sizes are rounded down, as transformers does."""
    target, side = picture.shorter, min(image.size)
    if picture.longer is not None and max(image.size) * target > picture.longer * side:
        target, side = picture.longer, max(image.size)
    width, height = (picture.shorter if picture.squeeze else max(1, length * target // side) for length in image.size)
    resample = Image.Resampling[picture.resample.upper()]
    if picture.crop is None:
        return image.resize((width, height), resample)
    # Only the square is scaled: all of a narrow strip could take gigabytes.
    across, down = min(picture.crop, width), min(picture.crop, height)
    left, top = (round(rest / 2) if picture.margin == "even" else rest // 2 for rest in (width - across, height - down))
    x, y = image.width / width, image.height / height
    box = left * x, top * y, min((left + across) * x, image.width), min((top + down) * y, image.height)
    return image.resize((picture.crop, picture.crop), resample, box)
