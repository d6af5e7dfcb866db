"""Track a ball through a video on an edge server, and kill that server halfway. Draws track.png.

Start `edgora demo --serve` first: that platform lets you break its servers.
"""

import math
import os
import subprocess
import time
from collections.abc import Iterator

from matplotlib.figure import Figure
from PIL import Image, ImageDraw

from edgora import Client

WIDTH, HEIGHT, FRAMES = 160, 90, 60
BOARD = os.environ.get("BOARD", "http://127.0.0.1:8080")


def camera() -> Iterator[bytes]:
    """Yield the frames of a bouncing ball, with one byte for each pixel."""
    for number in range(FRAMES):
        frame = Image.new("L", (WIDTH, HEIGHT), 30)
        centre = 20 + 2 * number, 80 - round(70 * abs(math.cos(number / 7)) * 0.985**number)
        ImageDraw.Draw(frame).circle(centre, 5, fill=240)
        yield frame.tobytes()


def find_ball(frame: bytes) -> tuple[float, float]:
    """Return the centre of the bright pixels. This function runs on the server."""
    bright = [at for at, shade in enumerate(frame) if shade > 128]
    return sum(at % WIDTH for at in bright) / len(bright), sum(at // WIDTH for at in bright) / len(bright)


def break_server(server: int, act: str) -> None:
    subprocess.run(["edgora", "break", str(server), act, "--board", BOARD], check=True, stdout=subprocess.DEVNULL)


def main() -> None:
    answers, killed = [], None
    try:
        with Client() as edge, edge.channel(find_ball) as near:
            for number, frame in enumerate(camera()):
                if number == FRAMES // 2:
                    killed = near.server
                    break_server(killed, "kill")
                    print(f"killed server {killed} before frame {number}")
                began = time.perf_counter()
                x, y = near(frame)
                answers.append((near.server, number, x, y, 1000 * (time.perf_counter() - began)))
    finally:
        if killed is not None:
            break_server(killed, "heal")

    figure = Figure(figsize=(8, 3), layout="constrained")
    path, waits = figure.subplots(1, 2)
    for server in dict.fromkeys(answer[0] for answer in answers):
        _, numbers, xs, ys, times = zip(*(answer for answer in answers if answer[0] == server), strict=True)
        print(f"server {server} answered {len(numbers)} frames, and last saw the ball at x = {xs[-1]:.0f}")
        path.plot(xs, ys, "o", label=f"server {server}")
        waits.plot(numbers, times, "o")
    path.set(title="Where the ball was found", xlim=(0, WIDTH), ylim=(HEIGHT, 0))
    path.legend()
    waits.set(title="The wait for each answer", xlabel="frame", ylabel="ms", yscale="log")
    figure.savefig("track.png", dpi=80)


if __name__ == "__main__":
    main()
