#!/bin/sh
# Upload a script, start it as a job on a text file, watch its events, and fetch what it printed.
set -eu
gateway=${GATEWAY:-http://127.0.0.1:8070}

curl -fsS -X PUT --data-binary @- "$gateway/v1/programs/words.py" -o /dev/null <<'SCRIPT'
import collections, sys

for word, count in collections.Counter(sys.stdin.read().lower().split()).most_common(int(sys.argv[1])):
    print(count, word)
SCRIPT
job=$(curl -fsS --data-binary "@$1" "$gateway/v1/run/words.py?arg=3&wait=false" -D - -o /dev/null | tr -d '\r' | sed -n 's/^location: //p')
curl -fsSN "$gateway$job/events" >&2
curl -fsS "$gateway$job/result"
