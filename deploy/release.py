"""Builds a release: wheel, source archive, bill of materials, manual, chart, images, and the checksums of all files.

The build is reproducible: it uses only the last commit, that commit's timestamp, and the tool versions pinned in
constraints.txt. Images are the exception, because the container engine puts the build time into every layer. images.txt
lists their names, each with the id that this engine gives it. Another engine may give another.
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
BILL_TOOL = "cyclonedx-bom==9.0.2"
UNBILLED = {"dev", "docs", "references", "torch", "export", "chat", "zig"}
"""The extras that the bill of materials leaves out. Users need none but those with torch, whose build and gigabytes they choose."""
IMAGES = {
    "genesis": "edgora-node",
    "gateway-image": "edgora-gateway",
    "chain": "edgora-chain",
    "allocator": "edgora-allocator",
    "fleet": "edgora-fleet",
}
"""Image names, keyed by the service in docker-compose.yml that builds each image."""


def run(*command: str | Path, cwd: Path) -> str:
    """Run a command and return its output. Exit if it fails."""
    result = subprocess.run(command, cwd=cwd, stdout=subprocess.PIPE, text=True, check=False)
    if result.returncode:
        sys.exit(f"{result.stdout}\n{' '.join(map(str, command))} ended with {result.returncode}")
    return result.stdout


def extract_last_commit(folder: Path) -> int:
    """Extract the last commit into `folder`/edgora, and return its Unix timestamp."""
    if changed := run("git", "status", "--porcelain", cwd=ROOT):
        print(f"not in the release, because not committed:\n{changed}", file=sys.stderr)
    run("git", "archive", "--output", folder / "commit.tar", "HEAD", cwd=ROOT)
    shutil.unpack_archive(folder / "commit.tar", folder / "edgora")
    return int(run("git", "log", "-1", "--format=%ct", cwd=ROOT))


def bill_of_materials(source: Path, wheel: Path, version: str) -> dict[str, Any]:
    """Return a CycloneDX bill of materials: Python dependencies with all user extras, and vendored npm packages."""
    project = tomllib.loads((source / "pyproject.toml").read_text())["project"]
    extras = ",".join(sorted(project["optional-dependencies"].keys() - UNBILLED))
    run(*UV, "venv", "--quiet", "--python", sys.executable, "installed", cwd=source)
    install = (*UV, "pip", "install", "--quiet", "--python", "installed", "--constraints", "constraints.txt")
    run(*install, f"edgora[{extras}] @ {wheel.as_uri()}", cwd=source)
    tool = (*UV, "tool", "run", "--quiet", "--from", BILL_TOOL, "cyclonedx-py", "environment", "--no-validate")
    python_json = run(*tool, "--output-reproducible", "--pyproject", "pyproject.toml", "installed", cwd=source)
    run("npm", "version", version, "--no-git-tag-version", "--allow-same-version", cwd=source)
    npm_json = run("npm", "sbom", "--sbom-format=cyclonedx", "--package-lock-only", "--omit=dev", cwd=source)

    # Merge the npm packages into the Python bill, as dependencies of its root.
    bill: dict[str, Any] = json.loads(python_json)
    npm_bill = json.loads(npm_json)
    root = bill["metadata"]["component"]
    root["version"] = version
    bill["components"] += npm_bill["components"]
    npm_refs = [part["bom-ref"] for part in npm_bill["components"]]
    bill["dependencies"] += [part for part in npm_bill["dependencies"] if part["ref"] in npm_refs]
    root_entry = next(part for part in bill["dependencies"] if part["ref"] == root["bom-ref"])
    root_entry["dependsOn"] += npm_refs
    return bill


def pack(folder: Path, root_name: str, archive: Path, timestamp: int) -> None:
    """Pack `folder` as `root_name` into a reproducible .tar.gz that depends only on names, contents and `timestamp`."""

    def normalise(entry: tarfile.TarInfo) -> tarfile.TarInfo:
        entry.mtime, entry.uid, entry.gid, entry.uname, entry.gname = timestamp, 0, 0, "", ""
        entry.mode = 0o755 if entry.isdir() else 0o644
        return entry

    with (
        archive.open("wb") as file,
        gzip.GzipFile("", "wb", fileobj=file, mtime=timestamp) as compressed,
        tarfile.open(fileobj=compressed, mode="w", dereference=True) as entries,
    ):
        entries.add(folder, root_name, filter=normalise)


def save_images(source: Path, out: Path, version: str) -> None:
    """Build the images, save them in one archive for `docker load`, and list them in images.txt."""
    names = [f"{image}:{version}" for image in IMAGES.values()]
    for service, image in IMAGES.items():  # one after the other, as in `make images`
        run("docker", "compose", "build", "--quiet", service, cwd=source)
        run("docker", "tag", image, f"{image}:{version}", cwd=source)
    digests = run("docker", "image", "inspect", "--format", "{{.Id}}", *names, cwd=source).split()
    (out / "images.txt").write_text(
        "".join(f"{name} {image_id}\n" for name, image_id in zip(names, digests, strict=True))
    )
    with gzip.open(out / f"edgora-{version}-images.tar.gz", "wb", compresslevel=1) as compressed:
        process = subprocess.Popen(("docker", "save", *names), stdout=subprocess.PIPE)
        assert process.stdout is not None
        shutil.copyfileobj(process.stdout, compressed)
    if process.wait():
        sys.exit(f"docker save ended with {process.returncode}")


def sha256_hex(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def is_docker_running() -> bool:
    return (
        bool(shutil.which("docker"))
        and not subprocess.run(("docker", "info"), capture_output=True, check=False).returncode
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--out", type=Path, default=ROOT / "dist", help="output folder; must be new or empty")
    parser.add_argument("--no-images", action="store_true", help="leave the container images out")
    options = parser.parse_args()
    out: Path = options.out.resolve()
    out.mkdir(parents=True, exist_ok=True)
    if any(out.iterdir()):
        parser.error(f"--out {out}: is not empty; name a new folder, or empty this one")

    with tempfile.TemporaryDirectory() as folder:
        source = Path(folder) / "edgora"
        timestamp = extract_last_commit(source.parent)
        os.environ["SOURCE_DATE_EPOCH"] = str(timestamp)
        print("wheel and source archive", flush=True)
        pins = source / "constraints.txt"
        run(*UV, "build", "--quiet", "--no-create-gitignore", "--build-constraints", pins, "--out-dir", out, cwd=source)
        [wheel] = out.glob("*.whl")
        _, version, *_ = wheel.name.split("-")
        shutil.copyfile(pins, out / "constraints.txt")
        print("manual", flush=True)
        site = ("--from", "zensical", "--with", "latex2mathml", "--constraints", pins, "python", "docs/site.py")
        run(*UV, "tool", "run", "--quiet", *site, cwd=source)
        pack(source / "run/manual/site", f"edgora-{version}-manual", out / f"edgora-{version}-manual.tar.gz", timestamp)
        pack(source / "deploy/helm/edgora", "edgora", out / f"edgora-chart-{version}.tgz", timestamp)
        if options.no_images or not is_docker_running():
            reason = "not asked for" if options.no_images else "no container engine answers `docker info`"
            print(f"no images: {reason}")
        else:
            print("images", flush=True)
            save_images(source, out, version)
        print("bill of materials", flush=True)
        bill = bill_of_materials(source, wheel, version)
        (out / f"edgora-{version}.cdx.json").write_text(json.dumps(bill, indent=2, sort_keys=True) + "\n")

    sums = "".join(f"{sha256_hex(path)}  {path.name}\n" for path in sorted(out.iterdir()))
    (out / "SHA256SUMS").write_text(sums)
    print(sums, end="")


if __name__ == "__main__":
    main()
