"""Replicates a set of words through a running g2g node. Usage: items.py DATA_DIR WORD...

Generate admin_pb2.py first: protoc -I proto/adminpb --python_out=. admin.proto
"""
import queue, random, sys, threading, time
import grpc, admin_pb2 as pb

node = grpc.insecure_channel("unix:" + sys.argv[1] + "/admin.sock")
words = {word.encode() for word in sys.argv[2:]}


def publish():  # computes the data signature as node/example/items does, so the two programs interoperate
    call = node.unary_unary("/g2g.admin.v1.Admin/PublishSignature", pb.PublishSignatureRequest.SerializeToString)
    while True:
        all = list(words)
        histogram = [sum(word[0] % 32 == bin for word in all) for bin in range(32)]
        call(pb.PublishSignatureRequest(mean=[sum(map(len, all)) / len(all)], histogram=histogram, count=len(all)))
        time.sleep(1)


threading.Thread(target=publish, daemon=True).start()
answers = queue.Queue()
answers.put(pb.ItemsAnswer())  # an empty first message starts the session
tasks = node.stream_stream("/g2g.admin.v1.Admin/Items", pb.ItemsAnswer.SerializeToString, pb.ItemsTask.FromString)
for task in tasks(iter(answers.get, None)):
    answer = pb.ItemsAnswer(number=task.number)
    if task.call == "offer":  # the node drops items that do not fit in task.room bytes
        answer.items.extend(random.sample(sorted(words), min(len(words), 1000)))
    elif task.call == "accept":
        answer.fresh = len(set(task.items) - words)
        words = words | set(task.items)
    if task.call != "accepted":
        answers.put(answer)
