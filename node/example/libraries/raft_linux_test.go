package libraries_test

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/g2g-net/g2g/node"
)

// A cluster is three voters, and a plain node named admin that has admitted them.
type cluster struct {
	machine
	admin  *process
	ids    []string
	voters []*process
}

// startCluster starts the admin node and the voters v0, v1 and v2, and waits until they have committed an increment.
func startCluster(t *testing.T) *cluster {
	c := &cluster{machine: newMachine(t), voters: make([]*process, 3)}
	c.g2g("init --dir admin --name admin" + loopback)
	c.admin = c.serve("", "admin")
	for i := range c.voters {
		c.g2g(fmt.Sprintf("join %s --dir v%d --name v%[2]d", c.g2g("nominate --dir admin"), i) + loopback)
		c.ids = append(c.ids, regexp.MustCompile(`g2gn1_\w+`).FindString(c.g2g(fmt.Sprint("doctor --dir v", i))))
	}
	for i := range c.voters {
		c.startVoter("", i)
	}
	c.commits(c.voters...)
	return c
}

func (c *cluster) startVoter(env string, i int) {
	c.voters[i] = c.start(fmt.Sprintf("%s raft v%d %s", env, i, strings.Join(c.ids, " ")))
}

var (
	countLine = regexp.MustCompile(`(?s).*count (\d+)`)
	stateLine = regexp.MustCompile(`(?s).*entering (\w+) state`)
)

// last returns what the pattern's first group matches in the output, or "". The patterns above begin with a greedy .*,
// so they find the last occurrence.
func (p *process) last(pattern *regexp.Regexp) string {
	if match := pattern.FindStringSubmatch(p.output()); match != nil {
		return match[1]
	}
	return ""
}

func (p *process) count() int {
	count, _ := strconv.Atoi(p.last(countLine))
	return count
}

func (p *process) leads() bool { return p.last(stateLine) == "leader" }

// highest returns the highest count that any voter has printed.
func (c *cluster) highest() (count int) {
	for _, p := range c.voters {
		count = max(count, p.count())
	}
	return count
}

// commits waits until the voters have applied an increment that no leader had proposed before the call.
func (c *cluster) commits(voters ...*process) {
	c.Helper()
	c.reach(c.highest()+2, voters...)
}

// reach waits until each of the voters has printed at least count.
func (c *cluster) reach(count int, voters ...*process) {
	c.Helper()
	for _, p := range voters {
		await(c.T, fmt.Sprint("count ", count), func() bool { return p.count() >= count })
	}
}

// After all processes are killed, the voters restart at new IP addresses and continue counting from their logs. A voter
// refuses to start with a wrong list of voters.
func TestRaftRestartsAtNewAddresses(t *testing.T) {
	c := startCluster(t)
	c.admin.stop(syscall.SIGKILL)
	for _, p := range c.voters {
		p.stop(syscall.SIGKILL)
	}
	before := c.highest()
	c.start("raft v0 " + c.ids[0]).fails("has other voters") // so the log has survived
	c.start("raft v0 " + c.ids[1]).fails("must include this node")
	c.start("raft v0 * " + c.ids[0]).fails("parse node ID")

	// No member is left at a known address, so two of the voters need a seed address.
	c.startVoter("G2G_GOSSIP_LISTEN=127.0.0.2:0", 0)
	c.g2g("wait --for joined --dir v0")
	seed := regexp.MustCompile(`127\.0\.0\.2:[1-9]\d*`).FindString(c.g2g("status --dir v0 -o json"))
	c.startVoter("G2G_GOSSIP_LISTEN=127.0.0.3:0 G2G_SEEDS="+seed, 1)
	c.startVoter("G2G_GOSSIP_LISTEN=127.0.0.4:0 G2G_SEEDS="+seed, 2)
	c.reach(before+2, c.voters...)

	for _, p := range c.voters {
		p.stop(syscall.SIGINT)
		p.succeeds()
	}
}

// The cluster keeps committing after all voters rotate their certificates, with or without revoking the old ones.
func TestRaftCommitsThroughRotations(t *testing.T) {
	c := startCluster(t)
	for _, flag := range []string{"", "--revoke"} {
		for i := range c.voters {
			c.g2g(fmt.Sprintf("cert rotate --dir v%d %s", i, flag))
		}
		c.commits(c.voters...)
	}
}

// A member that is not a voter cannot connect to Raft. When the leader is evicted, the other two voters elect a new one
// and keep committing.
func TestRaftRefusesOthersAndReplacesEvictedLeader(t *testing.T) {
	c := startCluster(t)
	other := c.embed("other", c.g2g("nominate --dir admin"))
	for _, id := range c.ids {
		if _, err := other.DialContext(t.Context(), "tcp", id+":raft"); !errors.Is(err, node.ErrRefused) {
			t.Errorf("a member that is not a voter got %v, want ErrRefused", err)
		}
	}

	var leader int
	await(t, "a leader", func() bool {
		leader = slices.IndexFunc(c.voters, (*process).leads)
		return leader >= 0
	})
	c.g2g(fmt.Sprintf("evict v%d --yes --dir admin", leader))
	rest := slices.Delete(slices.Clone(c.voters), leader, leader+1)
	await(t, "another leader", func() bool { return !c.voters[leader].leads() && slices.ContainsFunc(rest, (*process).leads) })
	c.commits(rest...)
}
