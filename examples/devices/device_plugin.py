"""A device plug-in for the resource example.trireme.io/widget."""

import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

import node_plugin
import widgets
from node_plugin import Message, Refusal, grpc, holds, log, logged_call

api, api_services = grpc.protos_and_services("device_plugin.proto")

RESOURCE = "example.trireme.io/widget"
SOCKET = "widget.sock"
RETRY_SECONDS = 0.2


@dataclass
class Plugin:
    hardware: widgets.Widgets
    # Stands for the libraries that a real driver mounts into containers.
    manual: Path
    hold_dir: Path | None

    def GetDevicePluginOptions(self, request: Message, context: grpc.ServicerContext) -> Message:
        with logged_call("GetDevicePluginOptions", RESOURCE, context):
            return api.DevicePluginOptions()

    def ListAndWatch(self, request: Message, context: grpc.ServicerContext) -> Iterator[Message]:
        with logged_call("ListAndWatch", RESOURCE, context):
            for health in self.hardware.watch_health(context.is_active):
                devices = [{"ID": name, "health": "Healthy" if works else "Unhealthy"} for name, works in health.items()]
                yield api.ListAndWatchResponse(devices=devices)

    def Allocate(self, request: Message, context: grpc.ServicerContext) -> Message:
        names = [name for container in request.container_requests for name in container.devices_ids]
        subject = ",".join(names)
        with logged_call("Allocate", subject, context), holds(self.hold_dir, "Allocate", subject):
            if unknown := set(names) - set(self.hardware.names()):
                raise Refusal(grpc.StatusCode.INVALID_ARGUMENT, f"unknown devices: {', '.join(sorted(unknown))}")
            return api.AllocateResponse(container_responses=[self.allocate(list(one.devices_ids)) for one in request.container_requests])

    def allocate(self, names: list[str]) -> Message:
        return api.ContainerAllocateResponse(
            envs={"WIDGETS": ",".join(names)},
            mounts=[{"host_path": str(self.manual), "container_path": "/etc/widgets/manual", "read_only": True}],
            devices=[{"host_path": widgets.HOST_DEVICE, "container_path": f"/dev/{name}", "permissions": "rw"} for name in names],
        )

    def GetPreferredAllocation(self, request: Message, context: grpc.ServicerContext) -> None:
        with logged_call("GetPreferredAllocation", RESOURCE, context):
            raise Refusal(grpc.StatusCode.UNIMPLEMENTED, "the plug-in's options do not offer this call")

    def PreStartContainer(self, request: Message, context: grpc.ServicerContext) -> None:
        with logged_call("PreStartContainer", RESOURCE, context):
            raise Refusal(grpc.StatusCode.UNIMPLEMENTED, "the plug-in's options do not ask for this call")


def identity(path: Path) -> tuple[int, int] | None:
    """Tells a file from an earlier one of its name."""
    try:
        found = path.stat()
    except FileNotFoundError:
        return None
    return found.st_ino, found.st_mtime_ns


def register(node_socket: Path) -> bool:
    with grpc.insecure_channel(node_plugin.socket_address(node_socket)) as channel:
        try:
            request = api.RegisterRequest(version="v1beta1", endpoint=SOCKET, resource_name=RESOURCE)
            api_services.RegistrationStub(channel).Register(request, timeout=10)
        except grpc.RpcError as error:
            log(f"failed to register: {error.details()}; retrying")
            return False
    log(f"registered {RESOURCE}")
    return True


def serve_one_agent(plugin: Plugin, folder: Path) -> None:
    """Returns when the node's agent has started again: it then removes the plug-ins' sockets, and makes a new one of its own."""
    server = node_plugin.serve(folder / SOCKET, plugin, api_services.add_DevicePluginServicer_to_server)
    try:
        registered_with = None
        while (folder / SOCKET).exists():
            agent = identity(folder / "kubelet.sock")
            if agent and agent != registered_with and register(folder / "kubelet.sock"):
                registered_with = agent
            time.sleep(RETRY_SECONDS)
    finally:
        node_plugin.stop(server)


def main() -> None:
    parser = node_plugin.argument_parser(__doc__)
    widgets.add_arguments(parser)
    options = parser.parse_args()
    manual = options.kubelet_dir / "plugins/example.trireme.io/manual"
    manual.parent.mkdir(parents=True, exist_ok=True)
    manual.write_text("Read a widget to get zeros.\n")
    plugin = Plugin(widgets.Widgets(options.devices, options.unhealthy), manual, options.hold_dir)

    def serve() -> None:
        while True:
            serve_one_agent(plugin, options.kubelet_dir / "device-plugins")

    node_plugin.serve_until_signal(work=serve)


if __name__ == "__main__":
    main()
