#!/bin/sh
# Waits until the main command has left a mark.
until [ -e "/dev/shm/$1" ]; do sleep .1; done
