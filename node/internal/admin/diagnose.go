package admin

import (
	"slices"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/liveness"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// diagnosesPerMessage keeps a Diagnose message below MaxMessage, even with the most findings.
const diagnosesPerMessage = 1024

// Diagnose streams the diagnoses of the whole network. The last message says how complete the list is.
func (s *service) Diagnose(_ *adminpb.DiagnoseRequest, stream adminpb.Admin_DiagnoseServer) error {
	survey, err := s.node.Queries.Survey(stream.Context())
	if err != nil {
		return err
	}
	for members := range slices.Chunk(survey.Members, diagnosesPerMessage) {
		if err := stream.Send(&adminpb.DiagnoseResponse{Members: lists.Map(members, diagnosisOf)}); err != nil {
			return err
		}
	}
	return stream.Send(&adminpb.DiagnoseResponse{
		Exhaustive: survey.Exhaustive, PartialView: survey.PartialView, Clients: count(survey.Clients), Left: count(survey.Left),
	})
}

func diagnosisOf(m lookup.Surveyed) *adminpb.Diagnosis {
	out := &adminpb.Diagnosis{Id: m.ID.String(), Name: m.Name, Mode: m.Mode.String(), Self: m.Self, Unchecked: m.Unchecked}
	switch {
	case m.Stalled:
		out.Dead = liveness.Stalled.String()
	case m.Dead:
		out.Dead = liveness.Silent.String()
	case m.Diagnosis != nil:
		out.Findings = m.Diagnosis.Findings
		out.CertificateOverdue = m.Diagnosis.CertificateOverdue
		out.SawClone = m.Diagnosis.SawClone
		out.ClockOffsetMs = m.ClockOffset.Milliseconds()
	}
	return out
}
