"""A gRPC server and client that compress their messages, which are raw bytes.

serve: serves lab.Compressed on a free loopback port, prints the port, and exits when standard input is closed.
Each method echoes its requests, compressed with the algorithm that it is named after.
call ADDRESS: calls it with every combination of algorithms for requests and responses.
"""
import concurrent.futures
import sys

import grpc

ALGORITHMS = {"Deflate": grpc.Compression.Deflate, "Gzip": grpc.Compression.Gzip}
MESSAGE = b"0123456789" * 100_000


def echo_with(algorithm):
    def echo(requests, context):
        context.set_compression(algorithm)
        yield from requests

    return grpc.stream_stream_rpc_method_handler(echo)


def serve():
    server = grpc.server(concurrent.futures.ThreadPoolExecutor(max_workers=4))
    methods = {name: echo_with(algorithm) for name, algorithm in ALGORITHMS.items()}
    server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler("lab.Compressed", methods),))
    print(server.add_insecure_port("127.0.0.1:0"), flush=True)
    server.start()
    sys.stdin.read()
    server.stop(None)


def call(address):
    channel = grpc.insecure_channel(address)
    requests = [MESSAGE, b"", b"short", MESSAGE]  # gRPC leaves a message uncompressed if that is smaller
    for sent, algorithm in ALGORITHMS.items():
        for received in ALGORITHMS:
            method = channel.stream_stream("/lab.Compressed/" + received)
            if list(method(iter(requests), compression=algorithm, timeout=60)) != requests:
                sys.exit(f"{sent} requests, {received} responses: the responses differ from the requests")


if sys.argv[1] == "serve":
    serve()
else:
    call(sys.argv[2])
