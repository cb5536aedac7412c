"""A server and client for hello.Greeter. Usage: hello.py serve|call ADDRESS"""
import sys
from concurrent.futures import ThreadPoolExecutor

import grpc


def greet(name, context):
    caller = dict(context.invocation_metadata())["g2g-peer-id"]  # the calling node's ID, authenticated by mTLS
    return b"hello " + name + b", calling by " + caller.encode()


def serve(address):
    server = grpc.server(ThreadPoolExecutor())
    methods = {"Greet": grpc.unary_unary_rpc_method_handler(greet)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("hello.Greeter", methods)])
    print(server.add_insecure_port(address), flush=True)
    server.start()
    server.wait_for_termination()


def call(address):
    with grpc.insecure_channel(address) as channel:
        print(channel.unary_unary("/hello.Greeter/Greet")(b"world", timeout=10).decode())


{"serve": serve, "call": call}[sys.argv[1]](sys.argv[2])
