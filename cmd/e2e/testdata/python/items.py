"""Replicates a set of words through a running g2g node. Usage: items.py DATA_DIR WORD...

Generate admin_pb2.py first: protoc -I proto/adminpb --python_out=. admin.proto
"""
import hashlib, os, queue, sys, threading, time
import grpc, admin_pb2 as pb

node = grpc.insecure_channel("unix:" + sys.argv[1] + "/admin.sock")
words = {word.encode() for word in sys.argv[2:]}


# The hashes, the Bloom filter and the summary match node/example/items, so the programs interoperate.
def hash64(data):
    return int.from_bytes(hashlib.sha256(data).digest()[:8], "big")


def bit(have, word):  # have is an 8-byte salt followed by a Bloom filter with one bit per word
    n = hash64(bytes(have[:8]) + word) % (8 * 4088)
    return 8 + n // 8, 1 << n % 8


def bloom_filter():
    have = bytearray(os.urandom(8) + bytes(4088))
    for word in words:
        index, mask = bit(have, word)
        have[index] |= mask
    return bytes(have)


def missing(have, room):  # yields words that are not in the peer's filter, up to room bytes
    for word in words:
        index, mask = bit(have, word)
        if not have[index] & mask and len(word) + 4 <= room:
            room -= len(word) + 4
            yield word


def summary(snapshot):
    if not snapshot:
        return pb.PublishSignatureRequest()
    mean = sum(map(len, snapshot)) / len(snapshot)
    request = pb.PublishSignatureRequest(mean=[mean], histogram=[0] * 32, count=len(snapshot))
    for word in snapshot:
        request.histogram[word[0] % 32] += 1
        request.hash ^= hash64(word)
    return request


def publish():
    call = node.unary_unary("/g2g.admin.v1.Admin/PublishSignature", pb.PublishSignatureRequest.SerializeToString)
    while True:
        call(summary(words))
        time.sleep(1)


threading.Thread(target=publish, daemon=True).start()
answers = queue.Queue()
answers.put(pb.ItemsAnswer())  # an empty first message starts the session
tasks = node.stream_stream("/g2g.admin.v1.Admin/Items", pb.ItemsAnswer.SerializeToString, pb.ItemsTask.FromString)
for task in tasks(iter(answers.get, None)):
    answer = pb.ItemsAnswer(number=task.number)
    if task.call == "have":
        answer.have = bloom_filter()
    elif task.call == "offer" and len(task.have) == 4096:
        answer.items.extend(missing(task.have, task.room))
    elif task.call == "accept":
        answer.fresh = len(set(task.items) - words)
        words = words | set(task.items)
    if task.call != "accepted":
        answers.put(answer)
