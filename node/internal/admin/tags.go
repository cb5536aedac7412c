package admin

import (
	"context"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// SetTags changes this node's tags.
func (s *service) SetTags(ctx context.Context, pb *adminpb.SetTagsRequest) (*adminpb.SetTagsResponse, error) {
	tags, err := s.node.ChangeTags(ctx, pb.GetSet(), pb.GetRemove())
	if err != nil {
		return nil, err
	}
	return &adminpb.SetTagsResponse{Tags: tagsOf(tags)}, nil
}

func tagsOf(tags []Tag) (out []*adminpb.Tag) {
	for _, t := range tags {
		out = append(out, &adminpb.Tag{Key: t.Key, Value: t.Value, Origin: t.Origin})
	}
	return out
}

// Broadcast sends a small named message to all members.
func (s *service) Broadcast(ctx context.Context, pb *adminpb.BroadcastRequest) (*adminpb.BroadcastResponse, error) {
	if err := s.node.Broadcast(ctx, pb.GetName(), pb.GetPayload()); err != nil {
		return nil, err
	}
	return &adminpb.BroadcastResponse{}, nil
}
