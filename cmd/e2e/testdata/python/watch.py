"""Lists a node's peers, then streams its events. Usage: watch.py DATA_DIR

Generate admin_pb2.py first: protoc -I proto/adminpb --python_out=. admin.proto
"""
import sys
import grpc, admin_pb2 as pb

node = grpc.insecure_channel("unix:" + sys.argv[1] + "/admin.sock")
show = node.unary_unary("/g2g.admin.v1.Admin/Show", pb.ShowRequest.SerializeToString, pb.Snapshot.FromString)
events = node.unary_stream("/g2g.admin.v1.Admin/Events", pb.EventsRequest.SerializeToString, pb.Event.FromString)

for peer in show(pb.ShowRequest()).peers:
    print(peer.name, peer.state, *peer.addresses, flush=True)
for event in events(pb.EventsRequest(follow=True)):  # replays recent events first, so no change is missed
    print(event.kind, event.name, event.detail, event.payload, flush=True)
