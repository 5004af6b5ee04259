"""The node's part of the CSI driver zonal.csi.trireme.io. It refuses every call that the specification does not allow."""

import contextlib
import functools
import json
import os
import re
import struct
import sys
import threading
from collections.abc import Callable
from dataclasses import asdict, dataclass, field
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

import node_plugin
from node_plugin import Message, Refusal, grpc, holds, logged_call
from storage import DRIVER, ZONE_KEY, Disk, StorageError, locked, loop_devices, run

csi, csi_services = grpc.protos_and_services("csi.proto")
Code = grpc.StatusCode
Mode = csi.VolumeCapability.AccessMode

CAPABILITIES = ["STAGE_UNSTAGE_VOLUME", "GET_VOLUME_STATS", "EXPAND_VOLUME", "SINGLE_NODE_MULTI_WRITER"]
READER_MODES = (Mode.SINGLE_NODE_READER_ONLY, Mode.MULTI_NODE_READER_ONLY)
BLOCK = "block"
INLINE = "tmpfs"
EXT4_MAGIC = 0xEF53


@dataclass
class Volume:
    """What the node has done with a volume. It is stored before the work is done, so that a restarted driver can undo it."""

    # A file system, BLOCK or INLINE.
    kind: str
    staging_path: str = ""
    # The disk gets a new file when it is taken from a node by force.
    inode: int = 0
    # Whether each published path is read-only.
    targets: dict[str, bool] = field(default_factory=dict)


def is_mounted(path: str) -> bool:
    # Not by looking at the path itself: a file system whose disk is gone answers with errors.
    real = os.path.join(os.path.realpath(os.path.dirname(path)), os.path.basename(path))
    escaped = re.sub(r"[ \t\n\\]", lambda found: f"\\{ord(found[0]):03o}", real)
    lines = Path("/proc/self/mountinfo").read_text().splitlines()
    return any(line.split(" ")[4] == escaped for line in lines if escaped in line)


def require(condition: object, code: grpc.StatusCode, reason: str) -> None:
    if not condition:
        raise Refusal(code, reason)


def kind_of(capability: Message) -> str:
    require(capability.WhichOneof("access_type"), Code.INVALID_ARGUMENT, "volume_capability has no access type")
    require(capability.access_mode.mode, Code.INVALID_ARGUMENT, "volume_capability has no access mode")
    return BLOCK if capability.HasField("block") else capability.mount.fs_type or "ext4"


Method = Callable[["Driver", Message], Message]


def volume_call(*required: str) -> Callable[[Method], Callable[["Driver", Message, grpc.ServicerContext], Message]]:
    """Checks the required fields, and lets the calls for one volume take turns."""

    def decorate(method: Method) -> Callable[["Driver", Message, grpc.ServicerContext], Message]:
        @functools.wraps(method)
        def call(driver: "Driver", request: Message, context: grpc.ServicerContext) -> Message:
            with logged_call(method.__name__, request.volume_id, context):
                require(re.fullmatch(r"\w[\w.-]*", request.volume_id), Code.INVALID_ARGUMENT, "volume_id is missing or invalid")
                for name in required:
                    require(os.path.isabs(getattr(request, name)), Code.INVALID_ARGUMENT, f"{name} must be an absolute path")
                with driver.locks.setdefault(request.volume_id, threading.Lock()):
                    require(context.is_active(), Code.CANCELLED, "the caller has gone")
                    with holds(driver.hold_dir, method.__name__, request.volume_id):
                        return method(driver, request)

        return call

    return decorate


@dataclass
class Driver:
    node: str
    zone: str
    storage: Path
    max_volumes: int
    records: Path
    hold_dir: Path | None
    locks: dict[str, threading.Lock] = field(default_factory=dict)

    def load(self, name: str) -> Volume | None:
        record = self.records / name
        return Volume(**json.loads(record.read_text())) if record.exists() else None

    def save(self, name: str, volume: Volume) -> None:
        node_plugin.write_atomically(self.records / name, json.dumps(asdict(volume)))

    def link(self, name: str) -> Path:
        return Disk(self.storage, self.zone, name).link(self.node)

    def attached_inode(self, request: Message) -> int:
        name = request.volume_id
        require(Disk(self.storage, self.zone, name).file.exists(), Code.NOT_FOUND, f"the zone {self.zone} has no volume {name}")
        attached_to = request.publish_context.get("node")
        require(attached_to == self.node, Code.FAILED_PRECONDITION, f"the publish context names {attached_to}, not {self.node}")
        require(self.link(name).exists(), Code.FAILED_PRECONDITION, f"{name} is not attached to {self.node}")
        return self.link(name).stat().st_ino

    def device(self, name: str) -> Path:
        devices = loop_devices(self.link(name))
        require(devices, Code.FAILED_PRECONDITION, f"{name} has no device on {self.node}; stage it first")
        return devices[0]

    def in_use_at(self, name: str, path: str) -> Volume:
        volume = self.load(name)
        if not volume or path not in (volume.staging_path, *volume.targets):
            raise Refusal(Code.NOT_FOUND, f"{name} is neither staged nor published at {path}")
        return volume

    def GetPluginInfo(self, request: Message, context: grpc.ServicerContext) -> Message:
        with logged_call("GetPluginInfo", self.node, context):
            return csi.GetPluginInfoResponse(name=DRIVER, vendor_version="1")

    def Probe(self, request: Message, context: grpc.ServicerContext) -> Message:
        with logged_call("Probe", self.node, context):
            return csi.ProbeResponse()

    def NodeGetInfo(self, request: Message, context: grpc.ServicerContext) -> Message:
        with logged_call("NodeGetInfo", self.node, context), holds(self.hold_dir, "NodeGetInfo", self.node):
            topology = {"segments": {ZONE_KEY: self.zone}}
            return csi.NodeGetInfoResponse(node_id=self.node, max_volumes_per_node=self.max_volumes, accessible_topology=topology)

    def NodeGetCapabilities(self, request: Message, context: grpc.ServicerContext) -> Message:
        with logged_call("NodeGetCapabilities", self.node, context):
            return csi.NodeGetCapabilitiesResponse(capabilities=[{"rpc": {"type": name}} for name in CAPABILITIES])

    @volume_call("staging_target_path")
    def NodeStageVolume(self, request: Message) -> Message:
        name = request.volume_id
        wanted = Volume(kind_of(request.volume_capability), request.staging_target_path, self.attached_inode(request))
        require(
            os.path.isdir(wanted.staging_path) or is_mounted(wanted.staging_path), Code.FAILED_PRECONDITION, "the staging folder is missing"
        )
        volume = self.load(name)
        if volume and volume.inode != wanted.inode:
            # What is left from before a forced detach.
            self.unstage(name, volume)
            volume = None
        if volume:
            require(volume.staging_path == wanted.staging_path, Code.FAILED_PRECONDITION, f"{name} is staged at {volume.staging_path}")
            require(volume.kind == wanted.kind, Code.ALREADY_EXISTS, f"{name} is staged as {volume.kind}")
        else:
            self.save(name, wanted)
        try:
            self.stage(name, wanted, request.volume_capability)
        except StorageError:
            # The caller need not unstage after a call that has clearly failed.
            if not volume:
                self.unstage(name, wanted)
            raise
        return csi.NodeStageVolumeResponse()

    def stage(self, name: str, volume: Volume, capability: Message) -> None:
        link = self.link(name)
        is_reader = capability.access_mode.mode in READER_MODES
        # A detach takes this lock too, so it cannot miss the device.
        with locked(link):
            devices = loop_devices(link)
            device = devices[0] if devices else add_loop_device(link, ["--read-only"] if is_reader else [])
        if volume.kind == BLOCK or is_mounted(volume.staging_path):
            return
        options = ["ro" if is_reader else "rw", *capability.mount.mount_flags]
        if volume.kind == "xfs":
            # The nodes may share a kernel, which may still have the disk's earlier file mounted.
            options.append("nouuid")
        elif not is_reader and has_room_to_grow(link):
            # Growing a mounted ext4 needs CAP_SYS_RESOURCE, so this is for the machines without it. 1 means "repaired".
            run("e2fsck", "-fp", device, good_codes=(0, 1))
            run("resize2fs", device)
        run("mount", "-t", volume.kind, "-o", ",".join(options), device, volume.staging_path)
        # The kernel now frees the device with its last mount, even if this driver is gone by then.
        run("losetup", "--detach", device)

    @volume_call("staging_target_path")
    def NodeUnstageVolume(self, request: Message) -> Message:
        volume = self.load(request.volume_id)
        if volume and volume.staging_path == request.staging_target_path:
            self.unstage(request.volume_id, volume)
        return csi.NodeUnstageVolumeResponse()

    def unstage(self, name: str, volume: Volume) -> None:
        require(not volume.targets, Code.FAILED_PRECONDITION, f"{name} is still published at {', '.join(volume.targets)}")
        # The kernel marks the link of a disk that was detached by force. A device that frees itself is left alone, as another
        # volume may get its number at any moment.
        devices = loop_devices(self.link(name)) + loop_devices(Path(f"{self.link(name)} (deleted)"))
        for device in devices:
            if not frees_itself(device):
                run("losetup", "--detach", device)
        if is_mounted(volume.staging_path):
            run("umount", "--no-canonicalize", volume.staging_path)
        (self.records / name).unlink()

    @volume_call("target_path")
    def NodePublishVolume(self, request: Message) -> Message:
        name = request.volume_id
        target = request.target_path
        kind = kind_of(request.volume_capability)
        require(os.path.isdir(os.path.dirname(target)), Code.FAILED_PRECONDITION, "the parent of target_path is missing")
        if request.volume_context.get("csi.storage.k8s.io/ephemeral") == "true":
            volume = self.load(name) or Volume(INLINE)
        else:
            volume = self.staged(request, kind)
        require(volume.targets.get(target, request.readonly) == request.readonly, Code.ALREADY_EXISTS, "published with another readonly")
        is_exclusive = request.volume_capability.access_mode.mode == Mode.SINGLE_NODE_SINGLE_WRITER
        require(not is_exclusive or set(volume.targets) <= {target}, Code.FAILED_PRECONDITION, f"{name} is published for another pod")
        volume.targets[target] = request.readonly
        self.save(name, volume)
        if not is_mounted(target):
            self.publish(request, volume)
        return csi.NodePublishVolumeResponse()

    def staged(self, request: Message, kind: str) -> Volume:
        name = request.volume_id
        inode = self.attached_inode(request)
        volume = self.load(name)
        if not volume or volume.staging_path != request.staging_target_path or not (kind == BLOCK or is_mounted(volume.staging_path)):
            raise Refusal(Code.FAILED_PRECONDITION, f"{name} is not staged at {request.staging_target_path!r}")
        require(volume.kind == kind, Code.FAILED_PRECONDITION, f"{name} is staged as {volume.kind}")
        require(volume.inode == inode, Code.FAILED_PRECONDITION, f"{name} was detached since it was staged")
        return volume

    def publish(self, request: Message, volume: Volume) -> None:
        target = Path(request.target_path)
        access = "ro" if request.readonly else "rw"
        if volume.kind == BLOCK:
            target.touch()
            run("mount", "-o", f"bind,{access}", self.device(request.volume_id), target)
            return
        target.mkdir(exist_ok=True)
        if volume.kind != INLINE:
            run("mount", "-o", f"bind,{access}", volume.staging_path, target)
            return
        # A pod's author writes the attributes, so none may become an option unchecked.
        size = request.volume_context.get("size", "16m")
        require(re.fullmatch(r"[1-9]\d*[kmg]?", size), Code.INVALID_ARGUMENT, f"the size {size!r} is not like 16m")
        run("mount", "-t", "tmpfs", "-o", f"size={size}", DRIVER, target)
        (target / "context.json").write_text(json.dumps(dict(request.volume_context), indent=2, sort_keys=True))
        if request.readonly:
            run("mount", "-o", "remount,ro", target)

    @volume_call("target_path")
    def NodeUnpublishVolume(self, request: Message) -> Message:
        name = request.volume_id
        target = request.target_path
        volume = self.load(name)
        if volume and target in volume.targets:
            if is_mounted(target):
                run("umount", "--no-canonicalize", target)
            with contextlib.suppress(FileNotFoundError):
                (os.unlink if volume.kind == BLOCK else os.rmdir)(target)
            del volume.targets[target]
            if volume.kind == INLINE and not volume.targets:
                (self.records / name).unlink()
            else:
                self.save(name, volume)
        return csi.NodeUnpublishVolumeResponse()

    @volume_call("volume_path")
    def NodeGetVolumeStats(self, request: Message) -> Message:
        if self.in_use_at(request.volume_id, request.volume_path).kind == BLOCK:
            return csi.NodeGetVolumeStatsResponse(usage=[{"unit": "BYTES", "total": size_of(self.device(request.volume_id))}])
        found = os.statvfs(request.volume_path)
        block = found.f_frsize
        space = {"total": found.f_blocks * block, "available": found.f_bavail * block, "used": (found.f_blocks - found.f_bfree) * block}
        inodes = {"total": found.f_files, "available": found.f_favail, "used": found.f_files - found.f_ffree}
        return csi.NodeGetVolumeStatsResponse(usage=[{"unit": "BYTES", **space}, {"unit": "INODES", **inodes}])

    @volume_call("volume_path")
    def NodeExpandVolume(self, request: Message) -> Message:
        name = request.volume_id
        volume = self.in_use_at(name, request.volume_path)
        device = self.device(name)
        size = self.link(name).stat().st_size
        require(request.capacity_range.required_bytes <= size, Code.OUT_OF_RANGE, f"the disk has only {size} bytes")
        run("losetup", "--set-capacity", device)
        if volume.kind == "xfs":
            run("xfs_growfs", "-d", volume.staging_path)
        elif volume.kind != BLOCK:
            try:
                run("resize2fs", device)
            except StorageError as error:
                raise Refusal(Code.FAILED_PRECONDITION, f"{error}; the volume grows when it is staged again") from error
        return csi.NodeExpandVolumeResponse(capacity_bytes=size)


def add_loop_device(file: Path, options: list[str]) -> Path:
    # Several losetup at once would choose the same free device, and all but one would wait and try again.
    with locked(Path("/dev/loop-control")):
        return Path(run("losetup", "--find", "--show", *options, file))


def size_of(device: Path) -> int:
    return int(Path("/sys/block", device.name, "size").read_text()) * 512


def frees_itself(device: Path) -> bool:
    try:
        return Path("/sys/block", device.name, "loop/autoclear").read_text().strip() == "1"
    except OSError:
        return True


def has_room_to_grow(disk: Path) -> bool:
    """Compares the size in the superblock of an ext4 file system with that of its file."""
    with disk.open("rb") as file:
        superblock = os.pread(file.fileno(), 1024, 1024)
    blocks, block_size_exponent, magic = struct.unpack_from("<4xI16xI28xH", superblock)
    return magic == EXT4_MAGIC and blocks * (1024 << block_size_exponent) < disk.stat().st_size


def main() -> None:
    parser = node_plugin.argument_parser(__doc__)
    parser.add_argument("--node", required=True, help="the node's name")
    parser.add_argument("--zone", required=True, help="the zone whose disks the node reaches")
    parser.add_argument("--storage", required=True, type=node_plugin.real_path, help="the folder that stands for the storage system")
    parser.add_argument("--max-volumes", type=int, default=0, help="how many volumes the node takes; 0 for any number")
    options = parser.parse_args()
    folder = options.kubelet_dir / "plugins" / DRIVER
    driver = Driver(options.node, options.zone, options.storage, options.max_volumes, folder / "volumes", options.hold_dir)
    driver.records.mkdir(parents=True, exist_ok=True)
    services = (csi_services.add_IdentityServicer_to_server, csi_services.add_NodeServicer_to_server)
    server = node_plugin.serve(folder / "csi.sock", driver, *services)
    registration = node_plugin.register(options.kubelet_dir, "CSIPlugin", DRIVER, folder / "csi.sock", ["1.0.0"])
    node_plugin.serve_until_signal(registration, server)


if __name__ == "__main__":
    main()
