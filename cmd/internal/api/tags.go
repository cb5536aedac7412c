package api

import (
	"context"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// TagView is one of the node's tags.
type TagView struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Origin string `json:"origin"` // config or set
}

// ChangeTags sets and removes tags atomically, and returns all tags of the node.
func (c *Client) ChangeTags(ctx context.Context, set map[string]string, remove []string) ([]TagView, error) {
	reply, err := within(ctx, CallTimeout, c.RPC.SetTags, &adminpb.SetTagsRequest{Set: set, Remove: remove})
	return viewsOf(reply.GetTags(), tagOf), err
}

func tagOf(t *adminpb.Tag) TagView {
	return TagView{Key: t.GetKey(), Value: t.GetValue(), Origin: t.GetOrigin()}
}
