package sim

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/sim"
)

// A section is one table of the report.
type section struct {
	header []string
	rows   [][]string
}

// simSections returns the tables of the report. Named runs add a first column with the name.
func simSections(v simView) []section {
	sections := []section{
		{header: []string{"SETTLED AFTER", "AT", "TOOK", "UNRESOLVED"}},
		{header: []string{"DETECTION OF", "AT", "NODES", "FIRST",
			"DROPPED BY ACTIVE", "MARKED LATE", "MARKED DEAD", "UNDETECTED"}},
		{header: []string{"FALSE POSITIVES", "DEAD", "BY HEALTHY", "LATE", "BY HEALTHY"}},
		{header: []string{"COST PER NODE", "FROM", "TO", "MESSAGES/S", "BYTES/S", "STEPS/S"}},
		{header: []string{"OVERLAY AT", "NODES", "REACH", "HOPS", "COMPONENTS ACTIVE/VIEW/KNOWN",
			"LARGEST ACTIVE/VIEW", "ACTIVE MEAN/MIN", "ONE-SIDED", "IN-DEGREE MEAN/P99/MAX", "MUTUAL COMPONENTS"}},
		{header: []string{"QUERY ORDERS AT", "REGION", "NODES", "IN ORDERS", "MEMBERS MIN/MEDIAN"}},
		{header: []string{"CHECKS", "FAILED"}},
	}

	for _, r := range v.Runs {
		for i, rows := range [][][]string{settledRows(r), detectionRows(r), falseRows(r), costRows(r), overlayRows(r), orderRows(r), checkRows(r)} {
			for _, row := range rows {
				if v.labeled() {
					row = append([]string{r.Label}, row...)
				}
				sections[i].rows = append(sections[i].rows, row)
			}
		}
	}

	if v.labeled() {
		for i := range sections {
			sections[i].header = append([]string{"RUN"}, sections[i].header...)
		}
	}
	return sections
}

// narrow splits each section that is wider than a terminal, because a report needs all of its columns.
// Each part repeats the first column, and the name of the run if there is one.
func narrow(sections []section, labeled bool) (parts []section) {
	keyColumns := 1
	if labeled {
		keyColumns++
	}
	for _, s := range sections {
		for from := keyColumns; from < len(s.header); {
			// Take as many columns as fit, but at least one.
			to := len(s.header)
			for to > from+1 && !s.part(keyColumns, from, to).fits() {
				to--
			}
			parts = append(parts, s.part(keyColumns, from, to))
			from = to
		}
	}
	return parts
}

// part returns the first keyColumns columns of s, followed by those in [from, to).
func (s section) part(keyColumns, from, to int) section {
	selectColumns := func(row []string) []string { // the row of a failed check has only the key columns
		return slices.Concat(row[:keyColumns], row[from:min(to, len(row))])
	}
	return section{selectColumns(s.header), cli.Map(s.rows, selectColumns)}
}

// fits reports whether no line of the table is wider than cli.TableWidth.
func (s section) fits() bool {
	var text strings.Builder
	_ = cli.Table(&text, s.header, s.rows) // a Builder cannot fail
	return !slices.ContainsFunc(strings.Split(text.String(), "\n"), func(line string) bool { return len(line) > cli.TableWidth })
}

// simTime formats a simulated time or duration.
func simTime(seconds float64) string {
	return time.Duration(seconds * float64(time.Second)).Round(10 * time.Millisecond).String()
}

func settledRows(r *sim.Report) (rows [][]string) {
	for _, s := range r.Settled {
		took := ""
		if s.TookS != nil {
			took = simTime(*s.TookS)
		}
		rows = append(rows, []string{s.After, simTime(s.AtS), took, s.Still})
	}
	return rows
}

// spreadCell formats the median, 99th percentile and maximum in seconds, with - for one that was
// not reached.
func spreadCell(s sim.Spread) string {
	if s.Cases == 0 {
		return ""
	}
	times := cli.Map([]*float64{s.Median, s.P99, s.Max}, func(at *float64) string {
		if at == nil {
			return "-"
		}
		return strconv.FormatFloat(*at, 'f', 1, 64)
	})
	return strings.Join(times, "/") + " s"
}

func detectionRows(r *sim.Report) (rows [][]string) {
	for _, d := range r.Detection {
		rows = append(rows, []string{
			d.What, simTime(d.AtS), fmt.Sprint(d.Nodes), spreadCell(d.First), spreadCell(d.Dropped), spreadCell(d.Late), spreadCell(d.Dead),
			fmt.Sprintf("%d of %d", d.Dead.Never, d.Dead.Cases),
		})
	}
	return rows
}

func falseRows(r *sim.Report) [][]string {
	f := r.False
	return [][]string{{"count", fmt.Sprint(f.Dead), fmt.Sprint(f.DeadHealthy), fmt.Sprint(f.Late), fmt.Sprint(f.LateHealthy)}}
}

func costRows(r *sim.Report) (rows [][]string) {
	for _, c := range r.Cost {
		rows = append(rows, []string{
			c.Phase, simTime(c.FromS), simTime(c.ToS), fmt.Sprintf("%.2f", c.MessagesS), fmt.Sprintf("%.0f", c.BytesS), fmt.Sprintf("%.2f", c.TurnsS),
		})
	}
	return rows
}

func overlayRows(r *sim.Report) (rows [][]string) {
	for _, o := range r.Overlay {
		rows = append(rows, []string{
			simTime(o.AtS), fmt.Sprint(o.Nodes), fmt.Sprintf("%.2f %%", 100*o.Reach), fmt.Sprintf("%.2f, at most %d", o.Hops, o.MaxHops),
			fmt.Sprintf("%d/%d/%d", o.ActiveComponents, o.ViewComponents, o.KnownComponents),
			fmt.Sprintf("%.2f/%.2f %%", 100*o.ActiveLargest, 100*o.ViewLargest), fmt.Sprintf("%.1f/%d", o.ActiveMean, o.ActiveMin), fmt.Sprint(o.OneSided),
			fmt.Sprintf("%.0f/%d/%d", o.InMean, o.InP99, o.InMax), fmt.Sprint(o.MutualComponents),
		})
	}
	return rows
}

func orderRows(r *sim.Report) (rows [][]string) {
	for _, p := range r.Orders {
		rows = append(rows, []string{
			simTime(p.AtS), p.Region, fmt.Sprint(p.Nodes), fmt.Sprintf("%.2f %%", 100*p.InOrders), fmt.Sprintf("%d/%d", p.MembersMin, p.MembersMedian),
		})
	}
	return rows
}

func checkRows(r *sim.Report) [][]string {
	rows := [][]string{{fmt.Sprint(r.Checks.Done), fmt.Sprint(r.Checks.Failed)}}
	for _, f := range r.Checks.Failures {
		rows = append(rows, []string{f})
	}
	return rows
}
