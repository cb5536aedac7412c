#!/usr/bin/env bash
# Records the scenarios in this directory from a running demo. Usage: tui/testdata/record.sh [G2G]
# It needs jq and takes about ten minutes. Afterward, `go test ./tui ./docs/checks -update` regenerates the screens and images.
# released.jsonl tests replay of a recording from an older version, so it must not be recorded again.
# The recordings in faults/ are of four separate processes; see TestFourNodeFaults.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
g2g=${1:-g2g}
work=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$work"' EXIT
export G2G_DIR=$work/d/node-1

# A recording is one snapshot with a minute of history, the events and the tokens. It omits local paths.
keep() {
	sed -E 's/"adminAddress":"[^"]*",//' "$work/record" >"$1.jsonl"
	"$g2g" top --once --replay "$1.jsonl" --size 80x24
}
record() {
	rm -f "$work/record"
	"$g2g" top --once --record "$work/record" >/dev/null
	keep "$1"
}
act() { "$g2g" demo "$@" --dir "$work/d"; }
well() { "$g2g" wait --for late==0 --for 'order==11' --for 'groups==4' --timeout 240s || { "$g2g" peers; "$g2g" groups -o json; return 1; }; }

loads=()
echo '' | tee well.jsonl >"$work/record"
"$g2g" demo --headless --nodes 12 --regions 4 --seed 7 --dir "$work/d" >"$work/out" &
until grep -q '^node node-12 ' "$work/out"; do sleep 1; done
well
while "$g2g" groups 2>&1 | grep provisional >/dev/null; do sleep 5; done
# Record again if a pause of the machine made any peer late, dead or stale.
until grep -q '"state":"alive"' well.jsonl && ! grep -Eq '"state":"(late|dead)"|"ageMs":"[0-9]{5,}"' well.jsonl; do
	sleep 10
	well
	record well
done

act stall node-7
"$g2g" wait --for peer:node-7=dead --timeout 60s
sleep 20
# A peer is late for half a second, and only on the node that notices first, so watch them all.
until grep -q '"state":"late"' "$work/record" && grep -q '"state":"dead"' "$work/record"; do
	act heal node-2
	"$g2g" wait --for late==0 --for order==10 --timeout 60s
	sleep 20
	rm -f "$work"/many-*
	watched=()
	for node in 1 3 4 5 6 8 9 10 11 12; do
		"$g2g" top --batch -n 40 --interval 250ms --dir "$work/d/node-$node" --record "$work/many-$node" >/dev/null & watched+=($!)
	done
	act stall node-2
	wait "${watched[@]}"
	first=$(grep -l '"state":"late"' "$work"/many-* | head -1 || true)
	if [ -n "$first" ]; then
		awk '/^{"(event|tokens)"/ { print } /"state":"late"/ { print; exit }' "$first" >"$work/record"
	fi
done
keep late-and-dead
act heal all
well

act cut region-3
"$g2g" wait --for order==8 --for groups==3 --timeout 60s
sleep 15
record region-cut
act heal all
well

# Cut off the watched node's own region.
act cut region-1
"$g2g" wait --for order==2 --timeout 60s
sleep 15
record cut-off
act heal all
well

act stall node-1
sleep 20
record own-stall
act heal all
well

act fail node-3
sleep 20
record backend
act heal all

# Each node loads different data, so the nodes diverge until replication finishes.
for node in $(seq 12); do
	awk -v seed="$node" -v mean="$((node % 4))" 'BEGIN {
		srand(seed)
		for (i = 0; i < 4000; i++) print rand() + 2 * mean "," rand() - 2 * mean "," rand() + mean "," rand()
	}' >"$work/$node.csv"
done
for node in $(seq 12); do "$g2g" data load "$work/$node.csv" --dir "$work/d/node-$node" -q >/dev/null & loads+=($!); done
wait "${loads[@]}"
sleep 2
record apart
sleep 30

# A node joins with a short-lived standing token and one-hour certificates.
export G2G_LEAF_LIFE=1h
"$g2g" nominate --standing --label web --ttl 3m | "$g2g" join - --dir "$work/brief" --name brief --listen 127.0.0.1:0 --register 127.0.0.1:0
"$g2g" serve --dir "$work/brief" >/dev/null 2>&1 & brief=$!
"$g2g" wait --for order==12 --for 'groups==4' --timeout 120s
sleep 62
record certificate
until grep -qs 'join token' "$work/screen"; do
	sleep 2
	record token >"$work/screen"
done
kill "$brief"
"$g2g" wait --for peer:brief=left --timeout 60s
sleep 5
"$g2g" forget brief
"$g2g" token revoke --yes "$("$g2g" token list -o json | jq -r '.[] | select(.standing).token_id')"
unset G2G_LEAF_LIFE

# lab NAME FILE adds a node that does not replicate, and loads the file into it.
lab() {
	"$g2g" nominate | "$g2g" join - --dir "$work/$1" --name "$1" --listen 127.0.0.1:0 --register 127.0.0.1:0
	G2G_DATA_RATE=0 "$g2g" serve --dir "$work/$1" >/dev/null 2>&1 &
	"$g2g" wait --for "peer:$1=alive" --timeout 120s
	"$g2g" data load "$2" --dir "$work/$1" -q
}

# Two such nodes hold a part of the network's data, and the third holds data of another kind.
cat "$work"/{1..4}.csv >"$work/part-1.csv"
cat "$work"/{5..8}.csv >"$work/part-2.csv"
awk 'BEGIN { for (i = 0; i < 4000; i++) print rand() + 9 "," rand() - 9 "," rand() + 9 "," rand() }' >"$work/lab.csv"
lab test-1 "$work/part-1.csv"
lab test-2 "$work/part-2.csv"
lab lab "$work/lab.csv"
"$g2g" wait --for order==14 --for 'groups==4' --timeout 120s
sleep 62
record outlier
