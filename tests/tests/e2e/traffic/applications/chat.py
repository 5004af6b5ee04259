"""A gRPC stream in which each side waits for the other, for longer than the route's read timeout in all."""

import queue
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import grpc


def talk(requests, context):
    for number, request in enumerate(requests):
        if number == 5:
            context.abort(grpc.StatusCode.ABORTED, "enough")
        yield request.upper()


def serve(address):
    server = grpc.server(ThreadPoolExecutor())
    methods = {"Talk": grpc.stream_stream_rpc_method_handler(talk)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("Chat", methods)])
    server.add_insecure_port(address)
    server.start()
    server.wait_for_termination()


def call(address):
    channel = grpc.insecure_channel(f"{address}:80", [("grpc.default_authority", "chat.test"), ("grpc.enable_http_proxy", 0)])
    message = b"hello" * 100_000
    requests = queue.SimpleQueue()
    requests.put(message)
    answers = 0
    try:
        for answer in channel.stream_stream("/Chat/Talk")(iter(requests.get, None), timeout=20):
            answers += answer == message.upper()
            time.sleep(0.7)
            requests.put(message)
    except grpc.RpcError as error:
        print(f"{answers} answers, then {error.code().name}: {error.details()}")
    requests.put(None)


{"serve": serve, "call": call}[sys.argv[1]](sys.argv[2])
