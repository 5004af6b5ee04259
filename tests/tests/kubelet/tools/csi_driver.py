"""A CSI driver for one case. Its file systems are in memory, and its raw block volume is the case's `disk`."""

import argparse
import os
import subprocess
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[4] / "examples"))

import node_plugin
from node_plugin import Message, grpc

csi, services = grpc.protos_and_services("csi.proto")


def mount(request: Message, path: str) -> None:
    if request.volume_capability.HasField("block"):
        Path(path).touch()
        subprocess.run(["mount", "--bind", Path(os.environ["FOLDER"], "disk"), path], check=True)
    else:
        Path(path).mkdir(exist_ok=True)
        subprocess.run(["mount", "-t", "tmpfs", "memory", path], check=True)


def unmount(path: str) -> None:
    if os.path.ismount(path):
        subprocess.run(["umount", path], check=True)


class Driver(services.NodeServicer):
    def __init__(self, capabilities: list[str]) -> None:
        self.capabilities = capabilities

    def NodeGetInfo(self, request: Message, context: grpc.ServicerContext) -> Message:
        return csi.NodeGetInfoResponse(node_id="node")

    def NodeGetCapabilities(self, request: Message, context: grpc.ServicerContext) -> Message:
        return csi.NodeGetCapabilitiesResponse(capabilities=[{"rpc": {"type": name}} for name in self.capabilities])

    def NodeStageVolume(self, request: Message, context: grpc.ServicerContext) -> Message:
        if not request.volume_capability.HasField("block") and not os.path.ismount(request.staging_target_path):
            mount(request, request.staging_target_path)
        return csi.NodeStageVolumeResponse()

    def NodeUnstageVolume(self, request: Message, context: grpc.ServicerContext) -> Message:
        unmount(request.staging_target_path)
        return csi.NodeUnstageVolumeResponse()

    def NodePublishVolume(self, request: Message, context: grpc.ServicerContext) -> Message:
        if not os.path.ismount(request.target_path):
            mount(request, request.target_path)
        return csi.NodePublishVolumeResponse()

    def NodeUnpublishVolume(self, request: Message, context: grpc.ServicerContext) -> Message:
        unmount(request.target_path)
        if os.path.isfile(request.target_path):
            os.unlink(request.target_path)
        return csi.NodeUnpublishVolumeResponse()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("capabilities", nargs="*")
    name = os.environ["CASE"]
    kubelet_dir = Path(os.environ["KUBELET_DIR"])
    socket = kubelet_dir / "plugins" / name / "csi.sock"
    server = node_plugin.serve(socket, Driver(parser.parse_args().capabilities), services.add_NodeServicer_to_server)
    node_plugin.serve_until_signal(node_plugin.register(kubelet_dir, "CSIPlugin", name, socket, ["1.0.0"]), server)


if __name__ == "__main__":
    main()
