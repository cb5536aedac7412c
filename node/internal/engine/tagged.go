package engine

import (
	"bytes"
	"fmt"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/pki"
)

// tagged is the wire name of a query with tags. Its payload is a URL-escaped line
// NAME?KEY=VALUE&KEY=VALUE, followed by the real payload.
const tagged = "g2g.tagged"

// wrapTags returns the wire form of a query with tags.
func wrapTags(q fanout.Query) (fanout.Query, error) {
	if err := pki.CheckTags(pki.TagList(q.Tags)); err != nil {
		return q, err
	}
	head := q.Name + "?" + pki.FormatTags(q.Tags) + "\n"
	if size := len(head) + len(q.Question); size > fanout.MaxQuestion {
		return q, fmt.Errorf("payload and tags are too large: %d bytes (limit %d)", size, fanout.MaxQuestion)
	}
	q.Name = tagged
	q.Question = append([]byte(head), q.Question...)
	q.Tags = nil
	return q, nil
}

// unwrapTags returns the task of a request, without its handler. ok is false if the node lacks a
// required tag or the request is malformed, in which case the node only forwards it.
func (r Request) unwrapTags(node Tagged) (t task, ok bool) {
	if r.Name != tagged {
		return task{name: r.Name, question: r.Question}, true
	}
	head, question, _ := bytes.Cut(r.Question, []byte("\n"))
	inner, query, _ := bytes.Cut(head, []byte("?"))
	wanted, err := pki.ParseTags(string(query))
	t = task{name: string(inner), question: question, tags: pki.TagList(wanted)}
	return t, err == nil && node != nil && pki.HasTags(node.Tags(), wanted)
}
