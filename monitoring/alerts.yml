# Prometheus alert rules for templatecenter. Give each cluster a scrape job of its own, with a name
# that begins with "templatecenter".
groups:
  - name: templatecenter
    rules:
      - alert: TemplatecenterDown
        expr: >-
          up{job=~"templatecenter.*"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not respond"
          description: >-
            Read `journalctl -u templatecenter` on the host, and start the service. Sandboxes keep
            running without the daemon.

      - alert: TemplatecenterRestarting
        expr: >-
          changes(templatecenter_process_start_time_seconds[30m]) > 3
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has restarted more than 3 times in 30 minutes"
          description: >-
            Read `journalctl -u templatecenter` for the reason of each exit.

      - alert: TemplatecenterNoQuorum
        expr: >-
          templatecenter_quorum_available == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reaches no majority of voters, and refuses changes"
          description: >-
            `templatecenter cluster status` names the missing voters. Start them, or repair the
            network between the hosts. If they are lost for good, follow the manual's page on
            recovery.

      - alert: TemplatecenterMemberDead
        expr: >-
          max by (job) (templatecenter_members{liveness="dead"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Members of {{ $labels.job }} do not respond"
          description: >-
            `templatecenter cluster status` names them. Bring the host back, or remove it with
            `templatecenter cluster remove NODE`.

      - alert: TemplatecenterLinkBroken
        expr: >-
          max by (job) (templatecenter_broken_links) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Two members of {{ $labels.job }} are up, but cannot reach each other"
          description: >-
            `templatecenter cluster status` names them. Check the firewalls and routes between the
            two hosts.

      - alert: TemplatecenterDataLost
        expr: >-
          max by (job) (templatecenter_lost_objects{type!="accepted"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} has lost data with a member"
          description: >-
            `templatecenter cluster status` names what was lost. Restore what a backup has, then
            run `templatecenter cluster acknowledge`.

      - alert: TemplatecenterClusterProblem
        expr: >-
          templatecenter_cluster_warnings > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.code }}"
          description: >-
            Run `templatecenter cluster status` on that host, and follow the advice under the
            warning.

      - alert: TemplatecenterCatalogsDiffer
        expr: >-
          templatecenter_sync_diverged_seconds > 300 unless on (job, instance)
          templatecenter_members{liveness="dead"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The catalog of {{ $labels.instance }} stays different from that of {{ $labels.peer }}"
          description: >-
            Run `templatecenter cluster refused` and `templatecenter doctor` on both hosts. Finish
            an upgrade if their versions differ.

      - alert: TemplatecenterCannotWrite
        expr: >-
          templatecenter_catalog_degraded == 1 or templatecenter_storage_write_failing == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot write to its data folder"
          description: >-
            `templatecenter storage` shows the error. Free space or repair the disk; the daemon
            resumes by itself.

      - alert: TemplatecenterWaitsForKvm
        expr: >-
          templatecenter_accelerator{state="waiting"} == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} waits for KVM, and starts or resumes no sandbox"
          description: >-
            `templatecenter doctor` on that host says why KVM does not work. Paused sandboxes keep
            their memory, and the node continues by itself.

      - alert: TemplatecenterWaitsForMemory
        expr: >-
          templatecenter_sandboxes_waiting_for_memory > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Sandboxes on {{ $labels.instance }} are paused for lack of memory"
          description: >-
            They continue when there is room. Move or delete sandboxes, or end the other programs
            that take the host's memory.

      - alert: TemplatecenterDiskFilling
        expr: >-
          templatecenter_storage_mode{mode="warn"} == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} is above its first threshold"
          description: >-
            `templatecenter gc --dry-run` shows what can go. Delete unused templates and snapshots,
            or enlarge the disk.

      - alert: TemplatecenterDiskFull
        expr: >-
          sum without (mode) (templatecenter_storage_mode{mode=~"reject|delete_only"}) == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses new data for lack of space"
          description: >-
            Delete ended sandboxes and unused snapshots, then run `templatecenter gc`, or enlarge
            the disk.

      - alert: TemplatecenterDamagedChunks
        expr: >-
          increase(templatecenter_swarm_refused_total{reason="chunk_mismatch"}[30m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has received chunks that do not match their hash"
          description: >-
            They were not stored. Run `templatecenter doctor` on the other members, and check their
            disks and memory.

      - alert: TemplatecenterProvenanceRefused
        expr: >-
          increase(templatecenter_provenance_refused_total[30m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has refused an artifact whose signature is not genuine"
          description: >-
            Find the artifact in the log. `templatecenter artifact info ID` shows who claims to have
            built it. Examine that host, and build the template again.

      - alert: TemplatecenterJobsFailing
        expr: >-
          sum by (job) (increase(templatecenter_job_duration_seconds_count{result="FAILED"}[30m])) >
          3 > sum by (job) (increase(templatecenter_job_duration_seconds_count[30m])) / 2
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Most jobs of {{ $labels.job }} fail"
          description: >-
            Run `templatecenter job list` and `templatecenter job log ID`. Look for a common cause,
            such as a registry or its login.

      - alert: TemplatecenterTemplatesIncomplete
        expr: >-
          max by (job) (templatecenter_templates{status="PARTIALLY_READY"}) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Templates of {{ $labels.job }} are missing on nodes that should have them"
          description: >-
            `templatecenter tpl info ID` shows each node's error. Remove its cause, then run
            `templatecenter tpl redo ID`.

      - alert: TemplatecenterInternalErrors
        expr: >-
          sum by (job, instance) (rate(templatecenter_http_requests_total{status="500"}[5m])) > sum
          by (job, instance) (rate(templatecenter_http_requests_total[5m])) / 100
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} responds to more than 1 % of requests with 500"
          description: >-
            Search the log for "request failed", and run `templatecenter doctor`.

      - alert: TemplatecenterOverloaded
        expr: >-
          sum by (job, instance) (rate(templatecenter_http_requests_shed_total[2m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refuses requests because it is overloaded"
          description: >-
            Find the busiest route on the dashboard. Make its clients respect `Retry-After`, or
            spread them over more nodes.

      - alert: TemplatecenterResolveSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le)
          (rate(templatecenter_http_request_duration_seconds_bucket{route="/v1/resolve"}[5m]))) >
          0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "1 % of resolves at {{ $labels.instance }} take more than 100 ms"
          description: >-
            Check the host for busy processors and swapping. Lower `concurrent_builds`, or spread
            clients over more nodes.

      - alert: TemplatecenterEventLoopSlow
        expr: >-
          histogram_quantile(0.9, rate(templatecenter_event_loop_delay_seconds_bucket[5m])) > 0.2
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The daemon on {{ $labels.instance }} often stands still for more than 200 ms"
          description: >-
            Members may take it for dead. Run fewer sandboxes on the host, or raise `CPUWeight=` of
            the service.

      - alert: TemplatecenterDescriptorsLow
        expr: >-
          templatecenter_process_open_fds / templatecenter_process_max_fds > 0.8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses more than 80 % of its file descriptors"
          description: >-
            Look for clients that keep connections open, or raise `LimitNOFILE=` of the service.

      - alert: TemplatecenterLogLinesLost
        expr: >-
          increase(templatecenter_log_lines_lost_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} loses log lines"
          description: >-
            Check that the log's disk has space and that its reader, usually journald, runs.

      - alert: TemplatecenterWebhookBehind
        expr: >-
          max by (job, webhook) (templatecenter_webhook_oldest_pending_seconds) > 900
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Events for {{ $labels.webhook }} have waited for more than 15 minutes"
          description: >-
            `templatecenter webhook info NAME` shows the last error. Repair the receiver, then run
            `templatecenter webhook retry NAME`.

      - alert: TemplatecenterWebhookEventsDropped
        expr: >-
          sum by (job, webhook) (increase(templatecenter_webhook_dropped_total[30m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "Events for {{ $labels.webhook }} were given up"
          description: >-
            They are not sent again. Repair the receiver, check it with `templatecenter webhook test
            NAME`, and let it read the current state from the API.
