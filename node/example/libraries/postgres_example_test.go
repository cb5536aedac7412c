package libraries_test

import (
	"context"
	"database/sql"
	"log"
	"net"
	"time"

	"github.com/lib/pq"

	"github.com/g2g-net/g2g/node"
)

// openDB returns a database whose connections go to the service postgres on a member with the role db.
func openDB(n *node.Node) (*sql.DB, error) {
	// g2g encrypts the connection, and the dialer replaces the host and port.
	connector, err := pq.NewConnector("user=app dbname=postgres sslmode=disable connect_timeout=10")
	if err != nil {
		return nil, err
	}
	connector.Dialer(dialer{n, "role:db:postgres"})
	return sql.OpenDB(connector), nil
}

// A dialer implements pq.Dialer and pq.DialerContext.
type dialer struct {
	node    *node.Node
	address string
}

func (d dialer) DialContext(ctx context.Context, _, _ string) (net.Conn, error) {
	return d.node.DialContext(ctx, "tcp", d.address)
}

func (d dialer) Dial(_, _ string) (net.Conn, error) { return d.DialTimeout("", "", time.Minute) }

func (d dialer) DialTimeout(_, _ string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return d.DialContext(ctx, "", "")
}

// This example reaches PostgreSQL behind a sidecar's route. TestPostgresBehindSidecar runs openDB.
func Example_postgres() {
	ctx := context.Background()
	n, err := node.Start(ctx, "web", node.DefaultConfig(), node.Options{})
	if err != nil {
		log.Print(err)
		return
	}
	defer n.Close()
	db, err := openDB(n)
	if err != nil {
		log.Print(err)
		return
	}
	defer db.Close()
	var version string
	err = db.QueryRowContext(ctx, "select version()").Scan(&version)
	log.Print(version, err)
}
