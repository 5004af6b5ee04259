"""What the drivers in `csi/` and `devices/` share: gRPC on Unix sockets, registration with the node, a log of calls, and hold files."""

import argparse
import contextlib
import os
import signal
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

# The drivers fork only to run programs. gRPC reads this when it is imported.
os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")

import grpc

# gRPC looks for .proto files where Python looks for modules.
sys.path.append(str(Path(__file__).resolve().parents[1] / "nodeagent/proto"))
registration, registration_services = grpc.protos_and_services("registration.proto")

# The classes of messages are made from the .proto files when a driver starts.
Message = Any

MAX_CALLS_AT_ONCE = 256
POLL_SECONDS = 0.05


class Refusal(Exception):
    """Ends a call with a status of gRPC."""

    def __init__(self, code: grpc.StatusCode, reason: str) -> None:
        super().__init__(reason)
        self.code = code


def log(line: str) -> None:
    # One write, so that the lines of threads do not mix.
    os.write(sys.stdout.fileno(), f"{line}\n".encode())


def argument_parser(description: str | None) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--kubelet-dir", type=real_path, default="/var/lib/kubelet", help="the node's folder of plug-ins and pods")
    parser.add_argument("--hold-dir", type=Path, help="a call waits while this folder has a file CALL.before or CALL.after")
    return parser


def real_path(text: str) -> Path:
    return Path(text).resolve()


@contextlib.contextmanager
def logged_call(name: str, subject: str, context: grpc.ServicerContext) -> Iterator[None]:
    """Logs the start and the end of a call, and turns an exception into its status."""
    log(f"{name} start {subject}")
    try:
        yield
    except Exception as error:
        code = error.code if isinstance(error, Refusal) else grpc.StatusCode.INTERNAL
        log(f"{name} end {subject} {code.name}: {error}")
        context.abort(code, str(error))
    log(f"{name} end {subject} OK")


@contextlib.contextmanager
def holds(folder: Path | None, name: str, subject: str) -> Iterator[None]:
    """Waits before and after the effect of a call, as long as the hold files exist."""

    def wait(moment: str) -> None:
        if folder and (file := folder / f"{name}.{moment}").exists():
            log(f"{name} held {moment} {subject}")
            while file.exists():
                time.sleep(POLL_SECONDS)

    wait("before")
    yield
    wait("after")


_open_folders: dict[tuple[int, int], int] = {}


def socket_address(path: Path) -> str:
    """A socket's address has room for 107 bytes. This one is short however long the path is."""
    found = path.parent.stat()
    identity = (found.st_dev, found.st_ino)
    if identity not in _open_folders:
        _open_folders[identity] = os.open(path.parent, os.O_PATH)
    return f"unix:/proc/self/fd/{_open_folders[identity]}/{path.name}"


def serve(path: Path, servicer: object, *services: Callable[[Any, grpc.Server], None]) -> grpc.Server:
    """Each of `services` is a generated function `add_…Servicer_to_server`."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)
    server = grpc.server(ThreadPoolExecutor(MAX_CALLS_AT_ONCE))
    for add in services:
        add(servicer, server)
    server.add_insecure_port(socket_address(path))
    server.start()
    return server


class Registration:
    def __init__(self, info: Message) -> None:
        self.info = info

    def GetInfo(self, request: Message, context: grpc.ServicerContext) -> Message:
        with logged_call("GetInfo", self.info.name, context):
            return self.info

    def NotifyRegistrationStatus(self, request: Message, context: grpc.ServicerContext) -> Message:
        log(f"registered {self.info.name}" if request.plugin_registered else f"failed to register: {request.error}")
        return registration.RegistrationStatusResponse()


def register(kubelet_dir: Path, kind: str, name: str, endpoint: Path, versions: Sequence[str]) -> grpc.Server:
    """Puts a socket into the folder that the node watches. The node asks there for the driver's name and endpoint."""
    info = registration.PluginInfo(type=kind, name=name, endpoint=str(endpoint), supported_versions=versions)
    socket = kubelet_dir / "plugins_registry" / f"{name}-reg.sock"
    return serve(socket, Registration(info), registration_services.add_RegistrationServicer_to_server)


def stop(*servers: grpc.Server) -> None:
    """Removes the servers' sockets, which tells the node that the driver is gone."""
    for server in servers:
        server.stop(grace=None).wait()


def serve_until_signal(*servers: grpc.Server, work: Callable[[], object] = signal.pause) -> None:
    """Runs `work` beside the servers until SIGTERM or SIGINT."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    log("serving")
    try:
        work()
    except KeyboardInterrupt:
        stop(*servers)
        # A held call would keep the process alive.
        os._exit(0)
    finally:
        stop(*servers)


def write_atomically(path: Path, text: str) -> None:
    temporary = path.with_name(f".{path.name}.tmp")
    temporary.write_text(text)
    temporary.replace(path)
