package core

import "github.com/g2g-net/g2g/node/internal/gossip"

const MaxTokenChanges = gossip.MaxTokenChanges

var NewBatch = newBatch

func (b *batch) Merge(s gossip.Save) { b.merge(s) }
func (b *batch) Save() gossip.Save   { return b.save }
func (b *batch) Whole() bool         { return b.whole }
