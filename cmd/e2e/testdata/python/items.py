"""Shares words with peers, through the g2g node in a folder. Make admin_pb2.py by: protoc -I proto/adminpb --python_out=. admin.proto"""
import queue, random, sys, threading, time
import grpc, admin_pb2 as pb

node = grpc.insecure_channel("unix:" + sys.argv[1] + "/admin.sock")
words = {word.encode() for word in sys.argv[2:]}


def publish():  # as node/example/items does, so that the two can be compared
    call = node.unary_unary("/g2g.admin.v1.Admin/PublishSignature", pb.PublishSignatureRequest.SerializeToString)
    while True:
        all = list(words)
        histogram = [sum(word[0] % 32 == bin for word in all) for bin in range(32)]
        call(pb.PublishSignatureRequest(mean=[sum(map(len, all)) / len(all)], histogram=histogram, count=len(all)))
        time.sleep(1)


threading.Thread(target=publish, daemon=True).start()
answers = queue.Queue()
answers.put(pb.ItemsAnswer())  # begins
tasks = node.stream_stream("/g2g.admin.v1.Admin/Items", pb.ItemsAnswer.SerializeToString, pb.ItemsTask.FromString)
for task in tasks(iter(answers.get, None)):
    answer = pb.ItemsAnswer(number=task.number)
    if task.call == "offer":  # what is over task.room is cut off
        answer.items.extend(random.sample(sorted(words), min(len(words), 1000)))
    elif task.call == "accept":
        answer.fresh = len(set(task.items) - words)
        words = words | set(task.items)
    if task.call != "accepted":
        answers.put(answer)
