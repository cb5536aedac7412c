package admin

import (
	"context"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// SetTags changes this node's tags atomically, and returns the resulting tags.
func (s *service) SetTags(ctx context.Context, pb *adminpb.SetTagsRequest) (*adminpb.SetTagsResponse, error) {
	if err := s.node.Tags.Store(ctx, pb.GetSet(), pb.GetRemove()); err != nil {
		return nil, err
	}
	return &adminpb.SetTagsResponse{Tags: tagsOf(s.node.Tags.List())}, nil
}

func tagsOf(tags []core.Tag) (out []*adminpb.Tag) {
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
