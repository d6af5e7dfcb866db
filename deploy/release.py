"""Builds a release: wheel, source archive, bill of materials, manual, chart, images, and the checksums of all files.

The build is reproducible: it uses only the last commit, that commit's timestamp, and the tool versions pinned in
constraints.txt. Images are the exception, because the container engine puts the build time into every layer. images.txt
lists their digests.
"""

import argparse
import gzip
import hashlib
import json
import os
import shutil
import subprocess
import sys
import tarfile
import tempfile
import tomllib
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parent.parent
UV = (sys.executable, "-m", "uv")
BILL_TOOL = "cyclonedx-bom==7.5.0"
NOT_FOR_USERS = {"dev", "docs", "references"}
"""The extras that are left out of the bill of materials, because users do not install them."""
IMAGES = {"genesis": "edgora-node", "allocator": "edgora-allocator", "fleet": "edgora-fleet"}
"""Image names, keyed by the service in docker-compose.yml that builds each image."""


def run(*command: str | Path, cwd: Path, **environment: str) -> str:
    done = subprocess.run(
        command, cwd=cwd, env={**os.environ, **environment}, stdout=subprocess.PIPE, text=True, check=False
    )
    if done.returncode:
        sys.exit(f"{done.stdout}\n{' '.join(map(str, command))} ended with {done.returncode}")
    return done.stdout


def last_commit(folder: Path) -> int:
    """Extract the last commit into `folder`/edgora, and return its Unix timestamp."""
    if changed := run("git", "status", "--porcelain", cwd=ROOT):
        print(f"not in the release, because not committed:\n{changed}", file=sys.stderr)
    run("git", "archive", "--output", folder / "commit.tar", "HEAD", cwd=ROOT)
    with tarfile.open(folder / "commit.tar") as files:
        files.extractall(folder / "edgora", filter="data")
    return int(run("git", "log", "-1", "--format=%ct", cwd=ROOT))


def bill_of_materials(source: Path, wheel: Path, version: str) -> dict[str, Any]:
    """Return a CycloneDX bill of materials: Python dependencies with all user extras, and vendored npm packages."""
    project = tomllib.loads((source / "pyproject.toml").read_text())["project"]
    extras = ",".join(sorted(project["optional-dependencies"].keys() - NOT_FOR_USERS))
    run(*UV, "venv", "--quiet", "--python", sys.executable, "installed", cwd=source)
    install = (*UV, "pip", "install", "--quiet", "--python", "installed", "--constraints", "constraints.txt")
    run(*install, f"edgora[{extras}] @ {wheel.as_uri()}", cwd=source)
    tool = (*UV, "tool", "run", "--quiet", "--from", BILL_TOOL, "cyclonedx-py", "environment", "--no-validate")
    python = run(*tool, "--output-reproducible", "--pyproject", "pyproject.toml", "installed", cwd=source)
    run("npm", "version", version, "--no-git-tag-version", "--allow-same-version", cwd=source)
    npm = run("npm", "sbom", "--sbom-format=cyclonedx", "--package-lock-only", "--omit=dev", cwd=source)

    bill: dict[str, Any] = json.loads(python)
    copied = json.loads(npm)
    root = bill["metadata"]["component"]
    root["version"] = version
    bill["components"] += copied["components"]
    copies = [part["bom-ref"] for part in copied["components"]]
    bill["dependencies"] += [part for part in copied["dependencies"] if part["ref"] in copies]
    next(part for part in bill["dependencies"] if part["ref"] == root["bom-ref"])["dependsOn"] += copies
    return bill


def pack(folder: Path, top: str, archive: Path, date: int) -> None:
    """Pack `folder` as `top` into a reproducible .tar.gz that depends only on names, contents and `date`."""

    def plain(entry: tarfile.TarInfo) -> tarfile.TarInfo:
        entry.mtime, entry.uid, entry.gid, entry.uname, entry.gname = date, 0, 0, "", ""
        entry.mode = 0o755 if entry.isdir() else 0o644
        return entry

    with (
        archive.open("wb") as file,
        gzip.GzipFile("", "wb", fileobj=file, mtime=date) as packed,
        tarfile.open(fileobj=packed, mode="w", dereference=True) as entries,
    ):
        entries.add(folder, top, filter=plain)


def save_images(source: Path, out: Path, version: str) -> None:
    """Build the images, save them in one archive for `docker load`, and write their digests to images.txt."""
    names = [f"{image}:{version}" for image in IMAGES.values()]
    for service, image in IMAGES.items():  # one after the other, as in `make images`
        run("docker", "compose", "build", "--quiet", service, cwd=source)
        run("docker", "tag", image, f"{image}:{version}", cwd=source)
    digests = run("docker", "image", "inspect", "--format", "{{.Id}}", *names, cwd=source).split()
    (out / "images.txt").write_text("".join(f"{n} {d}\n" for n, d in zip(names, digests, strict=True)))
    with gzip.open(out / f"edgora-{version}-images.tar.gz", "wb", compresslevel=1) as packed:
        saving = subprocess.Popen(("docker", "save", *names), stdout=subprocess.PIPE)
        assert saving.stdout is not None
        shutil.copyfileobj(saving.stdout, packed)
    if saving.wait():
        sys.exit(f"docker save ended with {saving.returncode}")


def digest(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def engine_answers() -> bool:
    return (
        bool(shutil.which("docker"))
        and not subprocess.run(("docker", "info"), capture_output=True, check=False).returncode
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--out", type=Path, default=ROOT / "dist", help="output folder; must be new or empty")
    parser.add_argument("--no-images", action="store_true", help="leave the container images out")
    given = parser.parse_args()
    out: Path = given.out.resolve()
    out.mkdir(parents=True, exist_ok=True)
    if any(out.iterdir()):
        parser.error(f"--out {out}: is not empty; name a new folder, or empty this one")

    with tempfile.TemporaryDirectory() as folder:
        source = Path(folder) / "edgora"
        date = last_commit(source.parent)
        os.environ["SOURCE_DATE_EPOCH"] = str(date)
        print("wheel and source archive", flush=True)
        pins = source / "constraints.txt"
        run(*UV, "build", "--quiet", "--no-create-gitignore", "--build-constraints", pins, "--out-dir", out, cwd=source)
        [wheel] = out.glob("*.whl")
        version = wheel.name.split("-")[1]
        shutil.copyfile(pins, out / "constraints.txt")
        print("manual", flush=True)
        site = ("--from", "zensical", "--with", "latex2mathml", "--constraints", pins, "python", "docs/site.py")
        run(*UV, "tool", "run", "--quiet", *site, cwd=source)
        pack(source / "run/manual/site", f"edgora-{version}-manual", out / f"edgora-{version}-manual.tar.gz", date)
        pack(source / "deploy/helm/edgora", "edgora", out / f"edgora-chart-{version}.tgz", date)
        if given.no_images or not engine_answers():
            print("no images: " + ("not asked for" if given.no_images else "no container engine answers `docker info`"))
        else:
            print("images", flush=True)
            save_images(source, out, version)
        print("bill of materials", flush=True)
        bill = bill_of_materials(source, wheel, version)
        (out / f"edgora-{version}.cdx.json").write_text(json.dumps(bill, indent=2, sort_keys=True) + "\n")

    sums = "".join(f"{digest(path)}  {path.name}\n" for path in sorted(out.iterdir()))
    (out / "SHA256SUMS").write_text(sums)
    print(sums, end="")


if __name__ == "__main__":
    main()
