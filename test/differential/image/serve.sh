#!/bin/sh
# The main command. Counts its starts, reports signals, and serves $WORD at port 80.
trap 'echo hangup; touch /dev/shm/hangup' HUP
trap 'echo terminated; exit 7' TERM
trap 'exit 0' USR1
echo "started $WORD"
echo "warning $WORD" >&2
{ echo "$WORD" >>/own/starts; } 2>/dev/null
echo "$WORD" >/dev/shm/index.html
httpd -h /dev/shm
sleep 100000 &
: >/dev/shm/ready
while :; do wait; done
