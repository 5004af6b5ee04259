#!/usr/bin/env python3
"""Serves the provider of `files.py` over gRPC, at the address in its argument: `unix:/usr/local/lib/trireme/providers/files.sock`."""

import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import grpc
from google.protobuf.json_format import MessageToDict, ParseDict

import files

# gRPC looks for .proto files where Python looks for modules.
sys.path.append(str(Path(__file__).resolve().parents[2] / "cloud/proto"))
messages, services = grpc.protos_and_services("provider.proto")


def method(operation: str) -> Callable[[Any, grpc.ServicerContext], Any]:
    return lambda request, _context: ParseDict(files.answer(operation, MessageToDict(request)), messages.Answer())


def main() -> None:
    # The generated class answers UNIMPLEMENTED to the operations that this provider does not offer.
    servicer = services.ProviderServicer()
    for operation in ["describe", *files.OPERATIONS]:
        setattr(servicer, operation.title().replace("-", ""), method(operation))
    server = grpc.server(ThreadPoolExecutor())
    services.add_ProviderServicer_to_server(servicer, server)
    server.add_insecure_port(sys.argv[1])
    server.start()
    server.wait_for_termination()


if __name__ == "__main__":
    main()
