apiVersion: v2
name: templatecenter
description: A cluster that runs OCI images as micro-VM sandboxes for AI agents
type: application
# Both are the version of package.json.
version: 0.6.0
appVersion: 0.6.0
