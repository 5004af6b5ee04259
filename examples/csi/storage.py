"""A folder that stands for a storage system with disks by zone.

ZONE/VOLUME                  the disk: a sparse file
ZONE/attached/NODE/VOLUME    a hard link to it while it is attached. A node reaches the disk only through this link.
"""

import contextlib
import errno
import fcntl
import os
import struct
import subprocess
from collections.abc import Iterator
from pathlib import Path

DRIVER = "zonal.csi.trireme.io"
ZONE_KEY = f"{DRIVER}/zone"

FORMAT_COMMANDS = {"ext4": ["mkfs.ext4", "-q", "-m0", "-E", "lazy_journal_init=1"], "xfs": ["mkfs.xfs", "-q"]}

# From linux/loop.h.
LOOP_SET_STATUS64 = 0x4C04
LOOP_GET_STATUS64 = 0x4C05
LOOP_INFO_BYTES = 232
SIZE_LIMIT_OFFSET = 32
SECTOR_BYTES = 512


class StorageError(Exception):
    pass


def run(*command: str | Path, good_codes: tuple[int, ...] = (0,)) -> str:
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if done.returncode not in good_codes:
        raise StorageError(f"{command[0]} failed: {' '.join(done.stderr.split())}")
    return done.stdout.strip()


@contextlib.contextmanager
def locked(path: Path) -> Iterator[None]:
    with path.open("rb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def loop_devices(link: Path) -> list[Path]:
    """The loop devices that were set up through this link."""
    devices = []
    for file in Path("/sys/block").glob("loop*/loop/backing_file"):
        # Another volume's device may be freed meanwhile.
        with contextlib.suppress(OSError):
            if file.read_text().rstrip("\n") == str(link):
                devices.append(Path("/dev", file.parts[3]))
    return devices


def cut_off(device: Path) -> None:
    """Shrinks a loop device to one sector. From then on its users get I/O errors, as from a disk that was pulled out."""
    try:
        with device.open("r+b", buffering=0) as opened:
            info = bytearray(LOOP_INFO_BYTES)
            fcntl.ioctl(opened, LOOP_GET_STATUS64, info)
            struct.pack_into("Q", info, SIZE_LIMIT_OFFSET, SECTOR_BYTES)
            fcntl.ioctl(opened, LOOP_SET_STATUS64, info)
    except OSError as error:
        # The node has freed the device meanwhile.
        if error.errno != errno.ENXIO:
            raise


class Disk:
    def __init__(self, storage: Path, zone: str, name: str) -> None:
        for part in (zone, name):
            if "/" in part or part.startswith(".") or part in ("", "attached"):
                raise StorageError(f"{part!r} is not the name of a zone or a volume")
        self.name = name
        self.zone = zone
        self.file = storage / zone / name
        self.unfinished = storage / zone / f".{name}.new"

    def link(self, node: str) -> Path:
        return self.file.parent / "attached" / node / self.name

    def nodes(self) -> list[str]:
        return [folder.name for folder in self.file.parent.glob("attached/*") if (folder / self.name).exists()]

    def create(self, size_bytes: int, file_system: str | None) -> None:
        if self.file.exists():
            return
        self.file.parent.mkdir(parents=True, exist_ok=True)
        with self.unfinished.open("wb") as file:
            file.truncate(size_bytes)
        try:
            if file_system:
                run(*FORMAT_COMMANDS[file_system], self.unfinished)
            self.unfinished.rename(self.file)
        finally:
            self.unfinished.unlink(missing_ok=True)

    def grow(self, size_bytes: int) -> None:
        if self.file.stat().st_size < size_bytes:
            os.truncate(self.file, size_bytes)

    def delete(self) -> None:
        if nodes := self.nodes():
            raise StorageError(f"{self.name} is still attached to {', '.join(nodes)}")
        self.file.unlink(missing_ok=True)

    def attach(self, node: str, shared: bool) -> None:
        if not self.file.exists():
            raise StorageError(f"the zone {self.zone} has no volume {self.name}")
        others = [other for other in self.nodes() if other != node]
        if others and not shared:
            raise StorageError(f"REFUSED SECOND ATTACHMENT: {self.name} is attached to {others[0]}, so {node} cannot have it")
        self.link(node).parent.mkdir(parents=True, exist_ok=True)
        with contextlib.suppress(FileExistsError):
            self.link(node).hardlink_to(self.file)

    def detach(self, node: str) -> bool:
        """Afterwards no write of the node reaches the disk. Returns whether the node was still using it."""
        link = self.link(node)
        if not link.exists():
            return False
        with locked(link):
            devices = loop_devices(link)
            for device in devices:
                cut_off(device)
            # The node still reaches the first sector of the old file. Only readers share a disk, and they keep that file.
            if devices and self.nodes() == [node]:
                run("cp", "--sparse=always", self.file, self.unfinished)
                self.unfinished.rename(self.file)
            link.unlink()
        return bool(devices)
