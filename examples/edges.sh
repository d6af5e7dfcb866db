#!/bin/sh
# Find the edges of a photo with curl, and check offline that the consortium certified them.
set -eu
gateway=${GATEWAY:-http://127.0.0.1:8070}

curl -fsS --data-binary "@$1" "$gateway/v1/run/sobel" -o edges.png -D headers.txt
job=$(tr -d '\r' < headers.txt | sed -n 's/^edgora-job: //p')
curl -fsS "$gateway/v1/jobs/$job/proof" -o edges.proof.json
edgora verify edges.proof.json --output edges.png
