package api

import (
	"context"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// A Survey holds the diagnoses of the whole network. See DiagnoseResponse in admin.proto for its fields.
type Survey struct {
	Members     []*adminpb.Diagnosis
	Exhaustive  bool
	PartialView bool
	Clients     int
	Left        int
}

// Survey has the node ask every member what is wrong with it.
func (c *Client) Survey(ctx context.Context) (Survey, error) {
	ctx, cancel := context.WithTimeout(ctx, findTime)
	defer cancel()

	var s Survey
	err := each(ctx, c.RPC.Diagnose, &adminpb.DiagnoseRequest{}, func(part *adminpb.DiagnoseResponse) error {
		s.Members = append(s.Members, part.GetMembers()...)
		s.Exhaustive = part.GetExhaustive()
		s.PartialView = part.GetPartialView()
		s.Clients = int(part.GetClients())
		s.Left = int(part.GetLeft())
		return nil
	})
	if err != nil {
		return Survey{}, err
	}
	return s, nil
}
