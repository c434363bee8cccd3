apiVersion: v2
name: templatecenter
description: A cluster of templatecenter nodes, whose sandboxes keep their memory through updates
type: application
# Both are the version of package.json.
version: 0.4.0
appVersion: 0.4.0
