package fanout

import (
	"bytes"
	"fmt"

	"github.com/g2g-net/g2g/pki"
)

// tagged is the name that a query with tags travels by. Its question is a line NAME?KEY=VALUE&KEY=VALUE, with the escapes of URLs, and what is asked
// behind it. A node that knows no tags has no handler of this name: it passes the question on, and does not answer.
const tagged = "g2g.tagged"

// wrapped is a query with tags as it travels.
func (q Query) wrapped() (Query, error) {
	if err := pki.CheckTags(pki.TagList(q.Tags)); err != nil {
		return q, err
	}
	head := q.Name + "?" + pki.FormatTags(q.Tags) + "\n"
	if size := len(head) + len(q.Question); size > MaxQuestion {
		return q, fmt.Errorf("payload and tags are too large: %d bytes (limit %d)", size, MaxQuestion)
	}
	q.Name, q.Question, q.Tags = tagged, append([]byte(head), q.Question...), nil
	return q, nil
}

// asked is what a request asks the handlers of a node. It is not ok where the node lacks a tag that is wanted, nor where the request is malformed: then
// it is only passed on.
func (r Request) asked(node Tagged) (name string, question []byte, ok bool) {
	if r.Name != tagged {
		return r.Name, r.Question, true
	}
	head, question, _ := bytes.Cut(r.Question, []byte("\n"))
	inner, query, _ := bytes.Cut(head, []byte("?"))
	wanted, err := pki.ParseTags(string(query))
	return string(inner), question, err == nil && node != nil && pki.HasTags(node.Tags(), wanted)
}
