/** The types of the API. `npm run docs` writes this file from the routes' schemas. */

export interface Routes {
  /** Create a template from a prepared request and an existing root filesystem */
  "POST /v1/templates": {
    request: {
      body: CreateTemplateRequest;
    };
    response: Template;
  };
  /** Templates and snapshots of sandboxes, newest first */
  "GET /v1/templates": {
    request: {
      query?: {
        limit?: number | string | undefined;
        next_token?: string | undefined;
        /** one of PENDING, CREATING, READY, PARTIALLY_READY, FAILED, DELETING, RUNNING */
        status?: string | undefined;
        /** KEY or KEY=VALUE */
        label?: string | undefined;
        /** part of the id, name or image */
        text?: string | undefined;
        /** only the objects that this project owns */
        project?: string | undefined;
        /** default: both kinds */
        kind?: "template" | "snapshot" | undefined;
      };
    };
    response: {
      items: Array<Template>;
      next_token?: string;
    };
  };
  /** Create a template from an OCI image. Responds with the job */
  "POST /v1/templates/from-image": {
    request: {
      body: CreateFromImageRequest;
    };
    response: Job;
  };
  /** Create a template from an image or template and steps. Responds with the job */
  "POST /v1/templates/build": {
    request: {
      body: BuildTemplateRequest;
    };
    response: Job;
  };
  /** Create a template from a running sandbox. Responds with the job */
  "POST /v1/templates/commit": {
    request: {
      body: CommitTemplateRequest;
    };
    response: Job;
  };
  /** Make a template's replicas again. The old replicas stay in service until the new ones are ready */
  "POST /v1/templates/{id}/redo": {
    request: {
      params: {
        id: string;
      };
      body: RedoTemplateRequest;
    };
    response: Job;
  };
  /** One template, by id or display name, with its replicas */
  "GET /v1/templates/{id}": {
    request: {
      params: {
        id: string;
      };
      query?: {
        include_request?: boolean | undefined;
      };
    };
    response: (Template) & ({
      create_request?: SandboxRequest;
    });
  };
  /** Delete a template and its replicas */
  "DELETE /v1/templates/{id}": {
    request: {
      params: {
        id: string;
      };
      query?: {
        /** also cancels its running jobs, and gives up its tags */
        force?: boolean | undefined;
        /** tags to give up, separated by commas; any other tag prevents the deletion */
        tags?: string | undefined;
      };
    };
    response: {
      template_id: string;
    };
  };
  /** The template's stored create request, with a fresh request id */
  "GET /v1/templates/{id}/request": {
    request: {
      params: {
        id: string;
      };
    };
    response: SandboxRequest;
  };
  /** The request that a sandbox would be started with, without starting it */
  "POST /v1/templates/{id}/render": {
    request: {
      params: {
        id: string;
      };
      body: SandboxRequest;
    };
    response: RenderedRequest;
  };
  /** The template's replicas, by node */
  "GET /v1/templates/{id}/replicas": {
    request: {
      params: {
        id: string;
      };
    };
    response: {
      items: Array<Replica>;
    };
  };
  /** Whether the id belongs to a template or a snapshot */
  "GET /v1/templates/{id}/kind": {
    request: {
      params: {
        id: string;
      };
    };
    response: {
      template_id: string;
      kind: "template" | "snapshot";
    };
  };
  /** Upload a tar archive, plain or compressed, from which steps of a build copy files */
  "PUT /v1/uploads/{sha256}": {
    request: {
      params: {
        sha256: string;
      };
      /** content-type: application/x-tar */
      stream: Uint8Array | AsyncIterable<Uint8Array>;
    };
    response: {
      sha256: string;
      size_bytes: number;
    };
  };
  /** Whether a node has the upload, so that it need not be sent again */
  "GET /v1/uploads/{sha256}": {
    request: {
      params: {
        sha256: string;
      };
    };
    response: {
      sha256: string;
    };
  };
  /** Delete an upload on all nodes, unless an active build needs it */
  "DELETE /v1/uploads/{sha256}": {
    request: {
      params: {
        sha256: string;
      };
      query?: {
        /** the project that owns the upload; default: the token's project */
        project?: string | undefined;
      };
    };
    response: {
      unanswered: Array<{
        node_id: string;
        reason: string;
      }>;
    };
  };
  /** The uploads on all nodes */
  "GET /v1/uploads": {
    request: {
      query?: {
        /** only the uploads of this project */
        project?: string | undefined;
      };
    };
    response: {
      /** largest first */
      items: Array<{
        /** the hash under which the archive was uploaded */
        sha256: string;
        /** the project whose disk quota the upload counts towards */
        project?: string;
        size_bytes: number;
        /** the nodes that have the upload */
        nodes: Array<string>;
        /** when the upload is deleted, unless it is used before then */
        expires_at: string;
        /** active jobs that need the upload */
        used_by: Array<string>;
      }>;
      unanswered: Array<{
        node_id: string;
        reason: string;
      }>;
    };
  };
  /** The uploaded archive, if it is on this node */
  "GET /v1/uploads/{sha256}/content": {
    request: {
      params: {
        sha256: string;
      };
    };
  };
  /** Read the configuration of an image, without its layers */
  "POST /v1/images/inspect": {
    request: {
      query?: {
        /** resolves the name as a Dockerfile's FROM does: the cluster's own image or template comes before a registry */
        as_parent?: boolean | undefined;
      };
      body: InspectImageRequest;
    };
    response: ImageInspection;
  };
  /** Check that a registry accepts a login, without storing the login */
  "POST /v1/images/check-login": {
    request: {
      body: RegistryLogin;
    };
    response: undefined;
  };
  /** Find the template that runs an image's commands. With the role `write`, a missing template is created; it expires when unused, if a registry can deliver it again */
  "POST /v1/images/template": {
    request: {
      body: ImageTemplateRequest;
    };
    response: ImageTemplate;
  };
  /** The caller's converted and built images, newest first, or only the image of one name */
  "GET /v1/images": {
    request: {
      query?: {
        /** a reference or a template's id; also finds the operator's shared images */
        name?: string | undefined;
      };
    };
    response: {
      items: Array<Image>;
    };
  };
  /** Give an image a further name, taking the name from any image that has it */
  "PUT /v1/images": {
    request: {
      body: NameImageRequest;
    };
    response: Image;
  };
  /** Remove a name of an image. Removing the last name deletes the image's template */
  "DELETE /v1/images": {
    request: {
      query: {
        /** a reference such as debian:13, or a template's id */
        name: string;
        /** for an id, removes all its names; also removes the names of an image that has sandboxes */
        force?: boolean | undefined;
        /** for an id, removes all its names, unless the image has sandboxes */
        all_names?: boolean | undefined;
      };
    };
    response: RemovedImage;
  };
  /** Tags by name, each with its history */
  "GET /v1/tags": {
    request: {
      query?: {
        limit?: number | string | undefined;
        next_token?: string | undefined;
      };
    };
    response: {
      items: Array<Tag>;
      next_token?: string;
    };
  };
  /** One tag, with its current and previous templates */
  "GET /v1/tags/{name}": {
    request: {
      params: {
        name: string;
      };
    };
    response: Tag;
  };
  /** Create a tag or move it to another template, optionally only if it points to an expected template */
  "PUT /v1/tags/{name}": {
    request: {
      params: {
        name: string;
      };
      body: PromoteTagRequest;
    };
    response: Tag;
  };
  /** Delete a tag. Its template stays */
  "DELETE /v1/tags/{name}": {
    request: {
      params: {
        name: string;
      };
    };
    response: undefined;
  };
  /** Move a tag back to its previous template. Each further rollback goes further back */
  "POST /v1/tags/{name}/rollback": {
    request: {
      params: {
        name: string;
      };
      body: RollbackTagRequest;
    };
    response: Tag;
  };
  /** Set a template's name, which can be used instead of its id, or remove it */
  "PUT /v1/templates/{id}/alias": {
    request: {
      params: {
        id: string;
      };
      body: {
        alias?: string | null | undefined;
      };
    };
    response: Template;
  };
  /** Set labels, and remove those that are null */
  "PUT /v1/templates/{id}/labels": {
    request: {
      params: {
        id: string;
      };
      body: LabelTemplateRequest;
    };
    response: Template;
  };
  /** Protect a template from deletion, even from a forced deletion, or end the protection */
  "PUT /v1/templates/{id}/protection": {
    request: {
      params: {
        id: string;
      };
      body: {
        protected: boolean;
      };
    };
    response: Template;
  };
  /** Let all projects run a template, or the image of that name, or end the sharing */
  "PUT /v1/templates/{id}/sharing": {
    request: {
      params: {
        id: string;
      };
      body: {
        shared: boolean;
      };
    };
    response: Template;
  };
  /** Set the idle time after which a template's new sandboxes sleep */
  "PUT /v1/templates/{id}/sleep": {
    request: {
      params: {
        id: string;
      };
      body: {
        /** default of sleep_after_s for new sandboxes; 0: they never sleep; null: no default */
        sleep_after_s: number | null;
      };
    };
    response: Template;
  };
  /** Set whether a template's new sandboxes outlive their node */
  "PUT /v1/templates/{id}/durable": {
    request: {
      params: {
        id: string;
      };
      body: {
        /** default of durable for new sandboxes; null: no default */
        durable?: boolean | null | undefined;
        /** default of checkpoint_every_s for new durable sandboxes; null: no default */
        checkpoint_every_s?: number | null | undefined;
      };
    };
    response: Template;
  };
  /** Protect a snapshot from deletion, or end the protection */
  "PUT /v1/snapshots/{id}/protection": {
    request: {
      params: {
        id: string;
      };
      body: {
        protected: boolean;
      };
    };
    response: Snapshot;
  };
  /** Jobs, newest first */
  "GET /v1/jobs": {
    request: {
      query?: {
        limit?: number | string | undefined;
        next_token?: string | undefined;
        /** one of PENDING, RUNNING, READY, FAILED */
        status?: string | undefined;
        /** only of this template, by id or name */
        template_id?: string | undefined;
      };
    };
    response: {
      items: Array<Job>;
      next_token?: string;
    };
  };
  /** One job with its progress */
  "GET /v1/jobs/{id}": {
    request: {
      params: {
        id: string;
      };
    };
    response: Job;
  };
  /** Stream a job's events: first `snapshot`, then `job`, `progress` and `log`, and finally `end` */
  "GET /v1/jobs/{id}/events": {
    request: {
      params: {
        id: string;
      };
    };
  };
  /** The job's log lines from all nodes that worked on it, oldest first */
  "GET /v1/jobs/{id}/log": {
    request: {
      params: {
        id: string;
      };
      query?: {
        /** the `read_to` of the previous page, or a line's sequence */
        after?: string | undefined;
        limit?: number | string | undefined;
        /** only the lines that one node keeps; the value is that node's id or address */
        node?: string | undefined;
      };
    };
    response: {
      items: Array<JobLogLine>;
      /** how far each node's lines were read; pass it as `after` to continue */
      read_to: string;
      /** nodes that may have more lines but did not respond */
      unanswered: Array<{
        node_id: string;
        reason: string;
      }>;
    };
  };
  /** Cancel a job, which then ends as FAILED */
  "POST /v1/jobs/{id}/cancel": {
    request: {
      params: {
        id: string;
      };
    };
    response: Job;
  };
  /** Root filesystem artifacts, ordered by id: all of them, or one page */
  "GET /v1/artifacts": {
    request: {
      query?: {
        limit?: number | string | undefined;
        next_token?: string | undefined;
      };
    };
    response: {
      items: Array<Artifact>;
      next_token?: string;
    };
  };
  /** One artifact */
  "GET /v1/artifacts/{id}": {
    request: {
      params: {
        id: string;
      };
      query?: {
        include_token?: boolean | undefined;
      };
    };
    response: (Artifact) & ({
      download_token?: string;
      [field: string]: unknown;
    });
  };
  /** The packages in the artifact, as an SPDX 2.3 document */
  "GET /v1/artifacts/{id}/packages": {
    request: {
      params: {
        id: string;
      };
    };
    response: Packages;
  };
  /** The artifact's bytes. Supports HEAD, one byte range and conditions on the ETag */
  "GET /v1/artifacts/{id}/content": {
    request: {
      params: {
        id: string;
      };
      query?: {
        token?: string | undefined;
      };
    };
  };
  /** Export a template as one signed file. Needs a token if tokens are configured */
  "GET /v1/templates/{id}/export": {
    request: {
      params: {
        id: string;
      };
    };
  };
  /** Export a snapshot as one signed file, from a node that has it */
  "GET /v1/snapshots/{id}/export": {
    request: {
      params: {
        id: string;
      };
    };
  };
  /** Import a bundle. Nothing is visible until the whole bundle has been verified */
  "POST /v1/import": {
    request: {
      query?: {
        /** import under this id instead of the id in the bundle */
        template_id?: string | undefined;
        /** import under a new id */
        new_id?: boolean | undefined;
        display_name?: string | undefined;
        /** nodes that may store the import, separated by commas */
        distribution_scope?: string | undefined;
        /** only some nodes store the template's whole image */
        on_demand?: boolean | undefined;
        /** with on_demand: number of nodes that store the whole image */
        copies?: number | string | undefined;
        /** peer ids of additional trusted keys, besides the members' */
        trust?: string | undefined;
      };
      /** content-type: application/x-tar */
      stream: Uint8Array | AsyncIterable<Uint8Array>;
    };
    response: Imported;
  };
  /** Download everything irreplaceable of the cluster, and this node's settings, as one file */
  "POST /v1/backup": {
    request: {
      query?: {
        /** which files of templates and snapshots to include; irreplaceable, the default: those that no registry can bring back */
        files?: "none" | "irreplaceable" | "all" | undefined;
        /** include the volumes of all nodes, with their snapshots; default: true, unless files is none */
        volumes?: boolean | undefined;
        /** include the sandboxes of all nodes that do not delete themselves; default: true, unless files is none or the format is below 4 */
        sandboxes?: boolean | undefined;
      };
    };
  };
  /** Restore a backup. Nothing changes until the whole backup has been verified */
  "POST /v1/restore": {
    request: {
      query?: {
        /** adds what is missing to a cluster that already has templates */
        merge?: boolean | undefined;
      };
      /** content-type: application/x-tar */
      stream: Uint8Array | AsyncIterable<Uint8Array>;
    };
    response: Restored;
  };
  /** Show how far this node's last restore has come */
  "GET /v1/restore": {
    request: unknown;
    response: RestoreProgress;
  };
  /** Show whether the S3 bucket works, and what it does not have yet */
  "GET /v1/bucket": {
    request: unknown;
    response: Bucket;
  };
  /** Release the bucket's data that only another cluster, such as a lost cluster, has used, so that it is deleted */
  "DELETE /v1/bucket/clusters/{id}": {
    request: {
      params: {
        id: string;
      };
      query?: {
        /** releases the data even while this cluster has pending uploads */
        accept_data_loss?: boolean | undefined;
      };
    };
    response: Bucket;
  };
  /** Remove the unreferenced artifacts whose grace period is over, without waiting for the next collection */
  "POST /v1/gc": {
    request: {
      query?: {
        dry_run?: boolean | undefined;
        /** an entry from a dry run. Only that entry is removed, permanently and despite any reason to keep it */
        remove?: string | undefined;
      };
    };
    response: GcReport;
  };
  /** Delete images and cached build steps, and free their space without a grace period */
  "POST /v1/prune": {
    request: {
      body: PruneRequest;
    };
    response: PruneReport;
  };
  /** The cached build steps of the caller's project, on all nodes */
  "GET /v1/build-cache": {
    request: unknown;
    response: BuildCache;
  };
  /** The reasons why an artifact is kept: all references on all nodes */
  "GET /v1/artifacts/{id}/why": {
    request: {
      params: {
        id: string;
      };
    };
    response: ArtifactWhy;
  };
  /** What uses a template or snapshot, and why it is not ready on a node */
  "GET /v1/templates/{id}/why": {
    request: {
      params: {
        id: string;
      };
    };
    response: TemplateWhy;
  };
  /** Keep an artifact that is about to be removed. This works until its last copy is gone */
  "POST /v1/artifacts/{id}/undelete": {
    request: {
      params: {
        id: string;
      };
    };
    response: Artifact;
  };
  /** Apply the retention policy now, or only list what it would delete */
  "POST /v1/retention": {
    request: {
      query?: {
        dry_run?: boolean | undefined;
        /** overrides the setting retention_keep_last */
        keep_last?: number | string | undefined;
        /** overrides the setting retention_unused_ttl, for example 720h */
        unused_ttl?: string | undefined;
      };
    };
    response: RetentionReport;
  };
  /** For each template and node, whether the replica matches the node's versions */
  "GET /v1/compat": {
    request: {
      query?: {
        limit?: number | string | undefined;
        next_token?: string | undefined;
        /** only templates with this overall status */
        status?: "OK" | "STALE" | "UNKNOWN" | "MISSING" | undefined;
        /** only this template, by id or name */
        template_id?: string | undefined;
      };
    };
    response: CompatMatrix;
  };
  /** Replicas that would be stale if every node had these versions */
  "GET /v1/compat/preview": {
    request: {
      query?: {
        guest_image?: string | undefined;
        agent?: string | undefined;
        kernel?: string | undefined;
        /** other versions that the driver reports: qemu_version=10.0,machine=microvm */
        extra?: string | undefined;
      };
    };
    response: CompatPreview;
  };
  /** Scan the replicas of nodes again, one node after the other, until one fails */
  "POST /v1/compat/rescan": {
    request: {
      body: RescanCompatRequest;
    };
    response: CompatScan;
  };
  /** Assume that replicas of unknown versions were made with the current versions of their nodes */
  "POST /v1/templates/{id}/compat/adopt": {
    request: {
      params: {
        id: string;
      };
    };
    response: AdoptedCompat;
  };
  /** Progress of the automatic replacement of stale replicas */
  "GET /v1/compat/resnapshot": {
    request: unknown;
    response: Resnapshot;
  };
  /** Continue the replacement of stale replicas after a failure. Does nothing unless the replacement has stopped */
  "POST /v1/compat/resnapshot/resume": {
    request: unknown;
    response: Resnapshot;
  };
  /** Find the template or snapshot, node, replica and effective request for a sandbox request */
  "POST /v1/resolve": {
    request: {
      body: SandboxRequest;
    };
    response: ResolveResult;
  };
  /** Start a sandbox from a template or snapshot. By default it starts on this node if possible */
  "POST /v1/sandboxes": {
    request: {
      body: RunSandboxRequest;
    };
    response: Sandbox;
  };
  /** Sandboxes of this node or the cluster, newest first; all of them unless a limit is given */
  "GET /v1/sandboxes": {
    request: {
      query?: {
        /** includes the sandboxes that were deleted within the last day, with the reason of their end */
        all?: boolean | undefined;
        /** lists the sandboxes of all nodes; those of a node in `unanswered` have `unreachable` */
        cluster?: boolean | undefined;
        /** only the sandboxes of this member, whichever node gets the request */
        node?: string | undefined;
        /** one or more, separated by commas */
        status?: string | undefined;
        /** KEY or KEY=VALUE; repeat it for more */
        label?: string | ReadonlyArray<string> | undefined;
        /** only the objects whose `owner` is this CLIENT or CLIENT:ID */
        owner?: string | undefined;
        /** only the sandboxes that run on the template or snapshot with this id */
        template?: string | undefined;
        name?: string | undefined;
        /** only the objects that this project owns */
        project?: string | undefined;
        started_after?: string | undefined;
        /** which sandboxes come first; default: the newest */
        order?: "newest" | "oldest" | undefined;
        limit?: number | string | undefined;
        next_token?: string | undefined;
      };
    };
    response: {
      items: Array<Sandbox>;
      next_token?: string;
      unanswered?: Array<{
        node_id: string;
        reason: string;
      }>;
    };
  };
  /** One sandbox, by its id or name */
  "GET /v1/sandboxes/{id}": {
    request: {
      params: {
        id: string;
      };
      query?: {
        /** includes the sandboxes that were deleted within the last day, with the reason of their end */
        all?: boolean | undefined;
      };
    };
    response: Sandbox;
  };
  /** Delete a sandbox */
  "DELETE /v1/sandboxes/{id}": {
    request: {
      params: {
        id: string;
      };
      query?: {
        /** also deletes the sandbox's anonymous volumes, unless another sandbox needs them */
        volumes?: boolean | undefined;
      };
    };
    response: undefined;
  };
  /** What a sandbox uses: processors, memory, disk and network */
  "GET /v1/sandboxes/{id}/stats": {
    request: {
      params: {
        id: string;
      };
    };
    response: SandboxStats;
  };
  /** Change when a sandbox ends */
  "PUT /v1/sandboxes/{id}/timeout": {
    request: {
      params: {
        id: string;
      };
      body: SandboxTimeoutRequest;
    };
    response: Sandbox;
  };
  /** Save a sandbox, by default with its memory, and end its process */
  "POST /v1/sandboxes/{id}/pause": {
    request: {
      params: {
        id: string;
      };
      body?: PauseSandboxRequest;
    };
    response: Sandbox;
  };
  /** Resume a paused sandbox, or extend the timeout of a running sandbox */
  "POST /v1/sandboxes/{id}/resume": {
    request: {
      params: {
        id: string;
      };
      body?: ResumeSandboxRequest;
    };
    response: Sandbox;
  };
  /** Boot a stopped sandbox from its disk, or start the pending main command of a running one */
  "POST /v1/sandboxes/{id}/start": {
    request: {
      params: {
        id: string;
      };
      body?: StartSandboxRequest;
    };
    response: Sandbox;
  };
  /** Change the processors of a running sandbox, or give it more memory */
  "POST /v1/sandboxes/{id}/resize": {
    request: {
      params: {
        id: string;
      };
      body: ResizeSandboxRequest;
    };
    response: Sandbox;
  };
  /** Start copies of a running sandbox, with its memory and disk */
  "POST /v1/sandboxes/{id}/fork": {
    request: {
      params: {
        id: string;
      };
      body?: ForkSandboxRequest;
    };
    response: {
      items: Array<ForkedSandbox>;
    };
  };
  /** Change a running sandbox's network rules. What the request does not name stays, but an empty request removes all rules */
  "PUT /v1/sandboxes/{id}/network": {
    request: {
      params: {
        id: string;
      };
      body: NetworkConfig;
    };
    response: Sandbox;
  };
  /** End a sandbox's processes, and keep its disk */
  "POST /v1/sandboxes/{id}/stop": {
    request: {
      params: {
        id: string;
      };
      body?: StopSandboxRequest;
    };
    response: Sandbox;
  };
  /** Rename a sandbox, or change its restart policy */
  "PUT /v1/sandboxes/{id}/settings": {
    request: {
      params: {
        id: string;
      };
      body: SandboxSettings;
    };
    response: Sandbox;
  };
  /** Add a list of HTTP rules to a running sandbox, or set its upstream proxy. An empty list removes the rules, and an empty request also the proxy */
  "PUT /v1/sandboxes/{id}/egress": {
    request: {
      params: {
        id: string;
      };
      body: EgressRules;
    };
    response: ChangedEgress;
  };
  /** Add or remove single HTTP rules or the upstream proxy of a running sandbox */
  "POST /v1/sandboxes/{id}/egress/changes": {
    request: {
      params: {
        id: string;
      };
      body: EgressChange;
    };
    response: ChangedEgress;
  };
  /** Whether a request of the sandbox would pass, and which rule decides. Nothing is sent */
  "GET /v1/sandboxes/{id}/egress/check": {
    request: {
      params: {
        id: string;
      };
      query: {
        method: string;
        url: string;
      };
    };
    response: RequestCheck;
  };
  /** The sandbox's latest requests to hosts with a secret or an HTTP rule */
  "GET /v1/sandboxes/{id}/requests": {
    request: {
      params: {
        id: string;
      };
    };
    response: {
      items: Array<LoggedRequest>;
    };
  };
  /** Start many sandboxes over the cluster, and stream each result. If none starts, the response is the first error */
  "POST /v1/sandbox-batches": {
    request: {
      body: RunBatchRequest;
    };
    line: BatchEvent;
  };
  /** Start or follow a process, with input and output that outlast the connection */
  "POST /v1/sandboxes/{id}/processes/attachment/input": {
    request: {
      params: {
        id: string;
      };
      /** content-type: application/octet-stream */
      stream: Uint8Array | AsyncIterable<Uint8Array>;
    };
    line: {
      started?: {
        pid: number;
        sandbox_id: string;
        /** false if the process has no input, or its input was ended */
        stdin?: boolean;
        /** position of the next byte of output; absent if the guest cannot continue after a lost connection */
        position?: number;
      };
      stdout?: string;
      stderr?: string;
      exited?: {
        code: number;
        /** 0 if the process exited normally */
        signal: number;
        /** present if `timeout_s` ended the process */
        timed_out?: boolean;
      };
      error?: {
        code: string;
        detail: string;
        reason?: string;
      };
      /** bytes of input that the process has received */
      input_taken?: number;
      config?: SandboxConfig;
    };
  };
  /** Run a command in a sandbox, and stream its output */
  "POST /v1/sandboxes/{id}/processes": {
    request: {
      params: {
        id: string;
      };
      body: StartProcessRequest;
    };
    line: ProcessEvent;
  };
  /** Processes that were started in a sandbox by this API */
  "GET /v1/sandboxes/{id}/processes": {
    request: {
      params: {
        id: string;
      };
    };
    response: {
      items: Array<Process>;
    };
  };
  /** Stream the output of a running process, from now on */
  "GET /v1/sandboxes/{id}/processes/{pid}/output": {
    request: {
      params: {
        id: string;
        pid: number;
      };
    };
    line: ProcessEvent;
  };
  /** Stream the request's body to a process as its input */
  "POST /v1/sandboxes/{id}/processes/{pid}/input": {
    request: {
      params: {
        id: string;
        pid: number;
      };
      query?: {
        /** ends the input after the body */
        end?: boolean | undefined;
      };
      /** content-type: application/octet-stream */
      stream: Uint8Array | AsyncIterable<Uint8Array>;
    };
    response: undefined;
  };
  /** Send a signal to a process, or change the size of its terminal */
  "PUT /v1/sandboxes/{id}/processes/{pid}": {
    request: {
      params: {
        id: string;
        pid: number;
      };
      body: ChangeProcessRequest;
    };
    response: undefined;
  };
  /** Kill a process and everything that it has started */
  "DELETE /v1/sandboxes/{id}/processes/{pid}": {
    request: {
      params: {
        id: string;
        pid: number;
      };
    };
    response: undefined;
  };
  /** All processes of a sandbox, whoever has started them */
  "GET /v1/sandboxes/{id}/top": {
    request: {
      params: {
        id: string;
      };
    };
    response: {
      items: Array<ProcessRow>;
    };
  };
  /** Start the main command of a stopped sandbox, or a pending main command, and stream its output */
  "POST /v1/sandboxes/{id}/main": {
    request: {
      params: {
        id: string;
      };
    };
    line: {
      started?: {
        pid: number;
      };
      stdout?: string;
      stderr?: string;
      exited?: {
        code: number;
        /** 0 if the process exited normally */
        signal: number;
        /** present if `timeout_s` ended the process */
        timed_out?: boolean;
      };
      error?: {
        code: string;
        detail: string;
        reason?: string;
      };
      config?: (SandboxConfig) & (unknown);
    };
  };
  /** Boot a stopped sandbox without its command, and keep it running until the request's body ends */
  "POST /v1/sandboxes/{id}/lease": {
    request: {
      params: {
        id: string;
      };
      /** content-type: application/octet-stream */
      stream: Uint8Array | AsyncIterable<Uint8Array>;
    };
    line: Record<string, never>;
  };
  /** Read a file of a sandbox, or a file or folder as a tar archive */
  "GET /v1/sandboxes/{id}/files": {
    request: {
      params: {
        id: string;
      };
      query: {
        /** absolute, or relative to the working folder of commands; ~ is the home of their user. A byte that is not UTF-8 is U+FFFD, NUL and two upper-case hexadecimal digits */
        path: string;
        /** returns a tar archive, whose names begin with the path's last part */
        archive?: boolean | undefined;
      };
    };
  };
  /** Write a file of a sandbox, or unpack a tar archive into an existing folder */
  "PUT /v1/sandboxes/{id}/files": {
    request: {
      params: {
        id: string;
      };
      query: {
        /** absolute, or relative to the working folder of commands; ~ is the home of their user. A byte that is not UTF-8 is U+FFFD, NUL and two upper-case hexadecimal digits */
        path: string;
        /** the body is a tar archive, plain or gzipped, and the path a folder */
        archive?: boolean | undefined;
        /** creates the folder for the archive */
        create?: boolean | undefined;
        /** keeps the owners that the archive has, whatever `user` says */
        owners?: boolean | undefined;
        /** owner of new files and folders; root by default. Existing ones keep their owners */
        user?: string | undefined;
        /** octal mode of a single file; by default a new file gets 644, and an existing file keeps its mode */
        mode?: string | undefined;
      };
      /** content-type: application/octet-stream */
      stream: Uint8Array | AsyncIterable<Uint8Array>;
    };
    response: undefined;
  };
  /** Remove a file of a sandbox, or a folder with everything in it */
  "DELETE /v1/sandboxes/{id}/files": {
    request: {
      params: {
        id: string;
      };
      query: {
        /** absolute, or relative to the working folder of commands; ~ is the home of their user. A byte that is not UTF-8 is U+FFFD, NUL and two upper-case hexadecimal digits */
        path: string;
      };
    };
    response: undefined;
  };
  /** One file or folder of a sandbox */
  "GET /v1/sandboxes/{id}/files/info": {
    request: {
      params: {
        id: string;
      };
      query: {
        /** absolute, or relative to the working folder of commands; ~ is the home of their user. A byte that is not UTF-8 is U+FFFD, NUL and two upper-case hexadecimal digits */
        path: string;
      };
    };
    response: SandboxFile;
  };
  /** The files and folders in a folder of a sandbox */
  "GET /v1/sandboxes/{id}/files/list": {
    request: {
      params: {
        id: string;
      };
      query: {
        /** absolute, or relative to the working folder of commands; ~ is the home of their user. A byte that is not UTF-8 is U+FFFD, NUL and two upper-case hexadecimal digits */
        path: string;
      };
    };
    response: {
      items: Array<SandboxFile>;
    };
  };
  /** Create a folder of a sandbox, with its parents */
  "POST /v1/sandboxes/{id}/files/mkdir": {
    request: {
      params: {
        id: string;
      };
      body: MakeFolderRequest;
    };
    response: undefined;
  };
  /** Rename a file or folder of a sandbox, replacing a file that has the new name */
  "POST /v1/sandboxes/{id}/files/rename": {
    request: {
      params: {
        id: string;
      };
      body: RenameFileRequest;
    };
    response: undefined;
  };
  /** Stream the changes in a folder of a sandbox, until the folder is removed */
  "GET /v1/sandboxes/{id}/files/watch": {
    request: {
      params: {
        id: string;
      };
      query: {
        /** absolute, or relative to the working folder of commands; ~ is the home of their user. A byte that is not UTF-8 is U+FFFD, NUL and two upper-case hexadecimal digits */
        path: string;
        /** also watches all subfolders */
        recursive?: boolean | undefined;
      };
    };
    line: FileWatchEvent;
  };
  /** Send a signal to a sandbox's main command */
  "POST /v1/sandboxes/{id}/signal": {
    request: {
      params: {
        id: string;
      };
      body: SignalSandboxRequest;
    };
    response: undefined;
  };
  /** Wait until a sandbox is STOPPED or DELETED */
  "GET /v1/sandboxes/{id}/wait": {
    request: {
      params: {
        id: string;
      };
      query?: {
        /** default: 30 */
        timeout_s?: number | string | undefined;
        /** waits for the sandbox's deletion */
        deleted?: boolean | undefined;
        /** waits for a new end of the main command instead. The value is the time of the last end that the caller knows, `none` if the command has never ended, or `now` for its latest end */
        after?: string | undefined;
        /** returns two lines: the sandbox at once, and again when the wait is over */
        follow?: boolean | undefined;
      };
    };
    response: Sandbox;
    line: Sandbox;
  };
  /** The variables, main command and options of a sandbox, and its last health checks */
  "GET /v1/sandboxes/{id}/config": {
    request: {
      params: {
        id: string;
      };
    };
    response: SandboxConfig;
  };
  /** The configurations of many sandboxes of one node */
  "GET /v1/nodes/{node}/sandbox-configs": {
    request: {
      params: {
        node: string;
      };
      query: {
        /** up to 200 ids, separated by commas */
        ids: string;
      };
    };
    response: {
      items: Array<{
        sandbox_id: string;
        config?: (SandboxConfig) & (unknown);
      }>;
    };
  };
  /** Connect to a port of a sandbox. The request's and the response's body stream at the same time */
  "POST /v1/sandboxes/{id}/ports/{port}": {
    request: {
      params: {
        id: string;
        port: number;
      };
      query?: {
        /** where the client appears to come from, for the server in the sandbox; default: loopback */
        from?: "loopback" | "outside" | undefined;
        /** udp: each datagram is preceded by two uint32le values: its length plus 8, and a number that identifies the client */
        protocol?: "tcp" | "udp" | undefined;
      };
      /** content-type: application/octet-stream */
      stream: Uint8Array | AsyncIterable<Uint8Array>;
    };
  };
  /** What a sandbox's command has written, and messages of its kernel */
  "GET /v1/sandboxes/{id}/log": {
    request: {
      params: {
        id: string;
      };
      query?: {
        /** also streams later output */
        follow?: boolean | undefined;
        /** begins with this many last lines */
        tail?: number | string | undefined;
        /** skips stored bytes before this position */
        from?: number | string | undefined;
        /** skips output before this Unix time */
        since_ms?: number | string | undefined;
        /** false leaves out the kernel's messages */
        kernel?: boolean | undefined;
        /** returns one event per line, with the source and time of the bytes */
        events?: boolean | undefined;
      };
    };
  };
  /** Create a volume, empty or from a snapshot: on this node unless `node` or `from` says otherwise */
  "POST /v1/volumes": {
    request: {
      body: CreateVolumeRequest;
    };
    response: Volume;
  };
  /** The volumes of all nodes, by name. Volumes of a node in `unanswered` have `unreachable` */
  "GET /v1/volumes": {
    request: {
      query?: {
        /** only the objects whose `owner` is this CLIENT or CLIENT:ID */
        owner?: string | undefined;
      };
    };
    response: VolumeList;
  };
  /** One volume of any node, and the sandboxes that use it */
  "GET /v1/volumes/{name}": {
    request: {
      params: {
        name: string;
      };
    };
    response: Volume;
  };
  /** Delete a volume with everything in it, and its snapshots */
  "DELETE /v1/volumes/{name}": {
    request: {
      params: {
        name: string;
      };
      query?: {
        /** deletes even if a stopped sandbox names the volume in `volumes` */
        force?: boolean | undefined;
        /** also refuses if the volume's node is down, so that its use is unknown */
        if_unused?: boolean | undefined;
      };
    };
    response: undefined;
  };
  /** Enlarge a volume, even while sandboxes use it */
  "POST /v1/volumes/{name}/resize": {
    request: {
      params: {
        name: string;
      };
      body: ResizeVolumeRequest;
    };
    response: Volume;
  };
  /** Keep a volume on a number of nodes. Responds when another node has a current copy */
  "PUT /v1/volumes/{name}/copies": {
    request: {
      params: {
        name: string;
      };
      body: VolumeCopiesRequest;
    };
    response: Volume;
  };
  /** Continue a lost node's volume on another node, from its last copy */
  "POST /v1/volumes/{name}/recover": {
    request: {
      params: {
        name: string;
      };
      body?: {
        /** also recovers from an outdated checkpoint, which loses all later changes; make sure that the old node is off */
        accept_data_loss?: boolean | undefined;
      };
    };
    response: Volume;
  };
  /** Take a snapshot of a volume, also while a sandbox writes to it */
  "POST /v1/volumes/{name}/snapshots": {
    request: {
      params: {
        name: string;
      };
      body?: CreateVolumeSnapshotRequest;
    };
    response: VolumeSnapshot;
  };
  /** The snapshots of a volume, oldest first */
  "GET /v1/volumes/{name}/snapshots": {
    request: {
      params: {
        name: string;
      };
    };
    response: VolumeSnapshotList;
  };
  /** Delete a snapshot of a volume */
  "DELETE /v1/volumes/{name}/snapshots/{snapshot}": {
    request: {
      params: {
        name: string;
        snapshot: string;
      };
    };
    response: undefined;
  };
  /** Roll an unused volume back to a snapshot. Its size and its snapshots do not change */
  "POST /v1/volumes/{name}/rollback": {
    request: {
      params: {
        name: string;
      };
      body: RollbackVolumeRequest;
    };
    response: Volume;
  };
  /** Create a private network in the caller's project */
  "POST /v1/networks": {
    request: {
      body: CreateNetworkRequest;
    };
    response: Network;
  };
  /** The private networks, by name */
  "GET /v1/networks": {
    request: {
      query?: {
        /** only the objects whose `owner` is this CLIENT or CLIENT:ID */
        owner?: string | undefined;
      };
    };
    response: {
      items: Array<Network>;
    };
  };
  /** One network, with the addresses and names of its members */
  "GET /v1/networks/{name}": {
    request: {
      params: {
        name: string;
      };
    };
    response: Network;
  };
  /** Delete a network. It must be empty, unless its sandboxes are deleted or disconnected too */
  "DELETE /v1/networks/{name}": {
    request: {
      params: {
        name: string;
      };
      query?: {
        /** CLIENT or CLIENT:ID: first disconnects the sandboxes of this `owner` whose main command does not run */
        disconnect?: string | undefined;
        /** first deletes the network's sandboxes, with their disks */
        with_sandboxes?: boolean | undefined;
      };
    };
    response: undefined;
  };
  /** Pause the sandboxes of a network, and of the networks that shared members connect to it */
  "POST /v1/networks/{name}/pause": {
    request: {
      params: {
        name: string;
      };
    };
    response: undefined;
  };
  /** Resume the sandboxes of a network, and of the networks that shared members connect to it */
  "POST /v1/networks/{name}/resume": {
    request: {
      params: {
        name: string;
      };
    };
    response: undefined;
  };
  /** Copy a network and the networks that shared members connect to it, with their running sandboxes and open connections */
  "POST /v1/networks/{name}/fork": {
    request: {
      params: {
        name: string;
      };
      body: ForkNetworkRequest;
    };
    response: {
      items: Array<Network>;
    };
  };
  /** Add a sandbox to a network of its project, or replace its aliases there */
  "PUT /v1/sandboxes/{id}/networks/{network}": {
    request: {
      params: {
        id: string;
        network: string;
      };
      body: JoinNetworkRequest;
    };
    response: Network;
  };
  /** Take a sandbox out of a network */
  "DELETE /v1/sandboxes/{id}/networks/{network}": {
    request: {
      params: {
        id: string;
        network: string;
      };
    };
    response: undefined;
  };
  /** Create a secret in the caller's project */
  "POST /v1/secrets": {
    request: {
      body: CreateSecretRequest;
    };
    response: Secret;
  };
  /** The secrets, by name */
  "GET /v1/secrets": {
    request: unknown;
    response: {
      items: Array<Secret>;
    };
  };
  /** One secret */
  "GET /v1/secrets/{name}": {
    request: {
      params: {
        name: string;
      };
    };
    response: Secret;
  };
  /** Set a new value, hosts or rules, which running sandboxes use within seconds */
  "PUT /v1/secrets/{name}": {
    request: {
      params: {
        name: string;
      };
      body: UpdateSecretRequest;
    };
    response: Secret;
  };
  /** Delete a secret, also for the sandboxes that use it */
  "DELETE /v1/secrets/{name}": {
    request: {
      params: {
        name: string;
      };
    };
    response: undefined;
  };
  /** The sandboxes of all nodes that use a secret */
  "GET /v1/secrets/{name}/sandboxes": {
    request: {
      params: {
        name: string;
      };
    };
    response: SecretUsers;
  };
  /** Serve one of the sandbox's `guest.folders`: the request's body has the FUSE responses */
  "POST /v1/sandboxes/{id}/folder": {
    request: {
      params: {
        id: string;
      };
      query: {
        path: string;
      };
      /** content-type: application/octet-stream */
      stream: Uint8Array | AsyncIterable<Uint8Array>;
    };
  };
  /** Serve one of a sandbox's volumes by FUSE, so that another sandbox can mount the volume through its `folder` route */
  "POST /v1/sandboxes/{id}/volume-server": {
    request: {
      params: {
        id: string;
      };
      query: {
        volume: string;
        read_only?: boolean | undefined;
      };
      /** content-type: application/octet-stream */
      stream: Uint8Array | AsyncIterable<Uint8Array>;
    };
  };
  /** Move a sandbox to another node, with its processes, files and volumes */
  "POST /v1/sandboxes/{id}/move": {
    request: {
      params: {
        id: string;
      };
      body?: Move;
    };
    response: MovedSandbox;
  };
  /** Continue a lost node's durable sandbox on another node, from its last checkpoint */
  "POST /v1/sandboxes/{id}/recover": {
    request: {
      params: {
        id: string;
      };
      body?: {
        /** also recovers from an outdated checkpoint, which loses all later changes; make sure that the old node is off */
        accept_data_loss?: boolean | undefined;
      };
    };
    response: RecoveredSandbox;
  };
  /** Move a volume to another node. No sandbox may have it attached */
  "POST /v1/volumes/{name}/move": {
    request: {
      params: {
        name: string;
      };
      body?: Move;
    };
    response: MovedVolume;
  };
  /** The refs of the sandboxes that use a snapshot or template, from all nodes. A ref prevents its deletion */
  "GET /v1/snapshots/{id}/runtime-refs": {
    request: {
      params: {
        id: string;
      };
      query?: {
        limit?: number | string | undefined;
        next_token?: string | undefined;
      };
    };
    response: {
      items: Array<RuntimeRef>;
      next_token?: string;
      /** number of all refs */
      count: number;
      /** nodes that did not respond; their refs count as in use */
      unanswered: Array<{
        node_id: string;
        reason: string;
      }>;
    };
  };
  /** A sandbox's newest active ref to its template or snapshot, from any node */
  "GET /v1/runtime-refs": {
    request: {
      query: {
        sandbox_id: string;
      };
    };
    response: RuntimeRef;
  };
  /** Register that a sandbox of another runtime uses a snapshot */
  "POST /v1/runtime-refs": {
    request: {
      body: AcquireRuntimeRefRequest;
    };
    response: RuntimeRef;
  };
  /** Release all refs of a sandbox. It is no error if there are none */
  "DELETE /v1/runtime-refs": {
    request: {
      query: {
        sandbox_id: string;
        reason?: string | undefined;
      };
    };
    response: {
      released: number;
    };
  };
  /** Report the sandboxes that another runtime has on this node, or the error that prevents listing them */
  "PUT /v1/nodes/self/runtime-refs": {
    request: {
      body: ObservedRuntimeRefs;
    };
    response: undefined;
  };
  /** Snapshot a running sandbox. Responds when the snapshot is READY */
  "POST /v1/sandboxes/{id}/snapshots": {
    request: {
      params: {
        id: string;
      };
      body: CreateSnapshotRequest;
    };
    response: SnapshotOperation;
  };
  /** Roll a running sandbox back to one of its own snapshots */
  "POST /v1/sandboxes/{id}/rollback": {
    request: {
      params: {
        id: string;
      };
      body: RollbackRequest;
    };
    response: SnapshotOperation;
  };
  /** Snapshots of sandboxes, newest first */
  "GET /v1/snapshots": {
    request: {
      query?: {
        /** only the snapshot with this id or tag */
        snapshot_id?: string | undefined;
        /** only snapshots of this sandbox */
        sandbox_id?: string | undefined;
        /** only snapshots with this display name */
        name?: string | undefined;
        /** only the objects that this project owns */
        project?: string | undefined;
        /** one of PENDING, CREATING, READY, PARTIALLY_READY, FAILED, DELETING; DELETING snapshots are hidden by default */
        status?: string | undefined;
        /** 20 by default, 100 at most */
        limit?: number | string | undefined;
        next_token?: string | undefined;
      };
    };
    response: {
      items: Array<Snapshot>;
      next_token?: string;
    };
  };
  /** One snapshot, with its replicas and users */
  "GET /v1/snapshots/{id}": {
    request: {
      params: {
        id: string;
      };
      query?: {
        include_request?: boolean | undefined;
      };
    };
    response: Snapshot;
  };
  /** Delete an unused snapshot. Responds when it is deleted */
  "DELETE /v1/snapshots/{id}": {
    request: {
      params: {
        id: string;
      };
      query?: {
        request_id?: string | undefined;
      };
    };
    response: SnapshotOperation;
  };
  /** Nodes that can start a sandbox from the snapshot */
  "GET /v1/snapshots/{id}/nodes": {
    request: {
      params: {
        id: string;
      };
    };
    response: {
      items: Array<string>;
    };
  };
  /** Deliver a snapshot to other nodes. Responds when they can start a sandbox from the snapshot */
  "POST /v1/snapshots/{id}/nodes": {
    request: {
      params: {
        id: string;
      };
      body: DeliverSnapshotRequest;
    };
    response: SnapshotOperation;
  };
  /** Keep a snapshot on a number of nodes. Responds when that many nodes have it, or as many as possible */
  "PUT /v1/snapshots/{id}/copies": {
    request: {
      params: {
        id: string;
      };
      body: SnapshotCopiesRequest;
    };
    response: SnapshotCopies;
  };
  /** Restart the countdown to an unused snapshot's expiry */
  "POST /v1/snapshots/{id}/renew": {
    request: {
      params: {
        id: string;
      };
    };
    response: undefined;
  };
  /** One operation on a snapshot */
  "GET /v1/snapshot-operations/{id}": {
    request: {
      params: {
        id: string;
      };
    };
    response: SnapshotOperation;
  };
  /** Ancestry of templates, and of the snapshots of their sandboxes */
  "GET /v1/lineage": {
    request: {
      query?: {
        /** only the tree with this template or snapshot, by id or name */
        id?: string | undefined;
      };
    };
    response: {
      items: Array<LineageEntry>;
    };
  };
  /** Known nodes by id: all of them, or one page */
  "GET /v1/nodes": {
    request: {
      query?: {
        limit?: number | string | undefined;
        next_token?: string | undefined;
      };
    };
    response: {
      items: Array<Node>;
      next_token?: string;
    };
  };
  /** The node that receives the request */
  "GET /v1/nodes/self": {
    request: unknown;
    response: Node;
  };
  /** One node, by id or address */
  "GET /v1/nodes/{id}": {
    request: {
      params: {
        id: string;
      };
    };
    response: Node;
  };
  /** Remove a member from the cluster, whether it is up or not */
  "DELETE /v1/nodes/{id}": {
    request: {
      params: {
        id: string;
      };
      query?: {
        /** continues even if the node has sandboxes, volumes, the only copy of a snapshot, or a template that cannot be rebuilt from an image */
        accept_data_loss?: boolean | undefined;
      };
    };
    response: undefined;
  };
  /** Recent resource use of the cluster, a node or a project. A project's token gets only that project's use */
  "GET /v1/history": {
    request: {
      query?: {
        /** hour (default), with a point every 30 s, or day, with a point every 10 min */
        range?: "hour" | "day" | undefined;
        /** only this node; default: the sum of all nodes */
        node?: string | undefined;
        /** only this project's running sandboxes; default: whole hosts */
        project?: string | undefined;
      };
    };
    response: History;
  };
  /** The current resource use of each node */
  "GET /v1/history/latest": {
    request: unknown;
    response: NodeUseList;
  };
  /** A sandbox's recent resource use on its hosts */
  "GET /v1/sandboxes/{id}/history": {
    request: {
      params: {
        id: string;
      };
      query?: {
        /** hour (default), with a point every 30 s, or day, with a point every 10 min */
        range?: "hour" | "day" | undefined;
      };
    };
    response: History;
  };
  /** The storage of every node, and what takes the space of its data folder */
  "GET /v1/storage": {
    request: {
      query?: {
        /** query all nodes, also those that seem to be down, and reuse no measurement */
        refresh?: boolean | undefined;
      };
    };
    response: StorageList;
  };
  /** Members, quorum, leaders and gossip health, as this node sees them */
  "GET /v1/cluster": {
    request: unknown;
    response: Cluster;
  };
  /** The last invalid messages from other nodes, newest first */
  "GET /v1/cluster/refused": {
    request: unknown;
    response: {
      items: Array<RefusedMessage>;
    };
  };
  /** Acknowledge the reports of data that was lost with members, which removes the reports on all nodes */
  "DELETE /v1/cluster/losses": {
    request: unknown;
    response: {
      items: Array<LossReport>;
    };
  };
  /** Create a join token. A node outside of a cluster becomes a cluster of one */
  "POST /v1/cluster/join-tokens": {
    request: {
      body: CreateJoinTokenRequest;
    };
    response: CreatedJoinToken;
  };
  /** Revoke a join token */
  "DELETE /v1/cluster/join-tokens/{id}": {
    request: {
      params: {
        id: string;
      };
    };
    response: undefined;
  };
  /** Let this node join the cluster that created the token. The node restarts */
  "POST /v1/cluster/join": {
    request: {
      body: JoinRequest;
    };
    response: Cluster;
  };
  /** Connect this node to a member whose address has changed. Both then exchange the addresses of the other members */
  "POST /v1/cluster/connect": {
    request: {
      body: ConnectRequest;
    };
    response: Connected;
  };
  /** Let this node leave the cluster and restart alone. Unless it was the last member, it keeps only its snapshots of sandboxes. With `force`, it leaves even without a quorum, and keeps everything. With `move`, it first moves all its data to other nodes */
  "POST /v1/cluster/leave": {
    request: {
      query?: {
        force?: boolean | undefined;
        /** continues even if the node has sandboxes, volumes, the only copy of a snapshot, or a template that cannot be rebuilt from an image */
        accept_data_loss?: boolean | undefined;
        /** first drains the node, and moves away all data that no other node has. The response comes at the end; GET /v1/nodes/{id}/contents shows the progress. Safe to repeat */
        move?: boolean | ReadonlyArray<boolean> | undefined;
        /** with move: fail after this time; default: 3600 */
        timeout_s?: number | string | undefined;
      };
    };
    response: undefined;
  };
  /** Drain a node, so that it leads no jobs and gets no new templates, sandboxes or volumes, or end the drain */
  "POST /v1/nodes/{id}/drain": {
    request: {
      params: {
        id: string;
      };
      body: {
        /** true by default */
        drained?: boolean | undefined;
        /** also moves the node's sandboxes and volumes away; GET /v1/nodes/{id}/contents shows the progress */
        move?: boolean | undefined;
      };
    };
    response: undefined;
  };
  /** The sandboxes and volumes of a node, even if the node is down */
  "GET /v1/nodes/{id}/contents": {
    request: {
      params: {
        id: string;
      };
    };
    response: NodeContents;
  };
  /** Artifacts that are being distributed, and how much of each the nodes have */
  "GET /v1/swarms": {
    request: unknown;
    response: {
      items: Array<Swarm>;
    };
  };
  /** The distribution of one artifact */
  "GET /v1/artifacts/{id}/swarm": {
    request: {
      params: {
        id: string;
      };
    };
    response: {
      items: Array<Swarm>;
    };
  };
  /** Access tokens with their roles, newest first, without their secrets */
  "GET /v1/tokens": {
    request: unknown;
    response: AccessTokenList;
  };
  /** Create an access token. Once the first token exists, requests over TCP need a token at every node */
  "POST /v1/tokens": {
    request: {
      body: CreateAccessTokenRequest;
    };
    response: CreatedAccessToken;
  };
  /** Delete all access tokens, so that access works as it did before the first token */
  "DELETE /v1/tokens": {
    request: unknown;
    response: undefined;
  };
  /** The name, role and project of the caller */
  "GET /v1/caller": {
    request: unknown;
    response: Caller;
  };
  /** Revoke an access token, by its id or name */
  "DELETE /v1/tokens/{id}": {
    request: {
      params: {
        id: string;
      };
    };
    response: undefined;
  };
  /** Projects by name. A project's token gets only its own project */
  "GET /v1/projects": {
    request: unknown;
    response: ProjectList;
  };
  /** Create a project */
  "POST /v1/projects": {
    request: {
      body: CreateProjectRequest;
    };
    response: Project;
  };
  /** One project with its settings */
  "GET /v1/projects/{name}": {
    request: {
      params: {
        name: string;
      };
    };
    response: Project;
  };
  /** Change the settings of a project. Settings that the request leaves out keep their values */
  "PUT /v1/projects/{name}": {
    request: {
      params: {
        name: string;
      };
      body: ChangeProjectRequest;
    };
    response: Project;
  };
  /** Delete a project that owns nothing. Its name can't be used again */
  "DELETE /v1/projects/{name}": {
    request: {
      params: {
        name: string;
      };
    };
    response: undefined;
  };
  /** Pause a project's sandboxes, close its ports and refuse its tokens. Nothing is deleted */
  "POST /v1/projects/{name}/suspend": {
    request: {
      params: {
        name: string;
      };
      body?: SuspendProjectRequest;
    };
    response: SuspensionReport;
  };
  /** End a project's suspension, and resume the sandboxes that the suspension paused */
  "POST /v1/projects/{name}/resume": {
    request: {
      params: {
        name: string;
      };
      body?: ResumeProjectRequest;
    };
    response: SuspensionReport;
  };
  /** Each node's progress with a project's last suspension or resume */
  "GET /v1/projects/{name}/suspension": {
    request: {
      params: {
        name: string;
      };
    };
    response: SuspensionReport;
  };
  /** A project's limits, and how much of each it uses on all nodes */
  "GET /v1/projects/{name}/quota": {
    request: {
      params: {
        name: string;
      };
    };
    response: ProjectQuota;
  };
  /** What projects have consumed on all nodes. A project's token gets only its own project's usage */
  "GET /v1/usage": {
    request: {
      query?: {
        /** only this project; it may be a deleted project */
        project?: string | undefined;
        /** an age such as 2h or 7d, or a date; default: the start of the month */
        since?: string | undefined;
        /** an age or a date; default: now */
        until?: string | undefined;
        /** the period that each row covers, in UTC; default: total */
        period?: "total" | "month" | "day" | "hour" | undefined;
        format?: "json" | "csv" | undefined;
      };
    };
    response: UsageReport;
  };
  /** Who did what, from where and at which node: all changes, rejected requests and sign-ins */
  "GET /v1/audit": {
    request: {
      query?: {
        /** an age such as 2h or 7d, or a date */
        since?: string | undefined;
        /** an age such as 2h or 7d, or a date */
        until?: string | undefined;
        /** part of the caller's name */
        actor?: string | undefined;
        /** part of the action, such as DELETE or /v1/templates */
        action?: string | undefined;
        /** part of the id or name of what was changed */
        subject?: string | undefined;
        /** part of the result: ok or an error code */
        result?: string | undefined;
        /** only this node's rows; self: the node that receives the request */
        node?: string | undefined;
        limit?: number | string | undefined;
        next_token?: string | undefined;
        /** read_to of an earlier response: returns the rows written since */
        after?: string | undefined;
      };
    };
    response: AuditPage;
  };
  /** Check every node's audit trail for changed and missing rows */
  "GET /v1/audit/verification": {
    request: {
      query?: {
        /** only this node's rows; self: the node that receives the request */
        node?: string | undefined;
      };
    };
    response: AuditReport;
  };
  /** Stream changes. The first event is `hello` or `resync`, and then each change has one event */
  "GET /v1/events": {
    request: {
      query?: {
        /** event types, separated by commas */
        types?: string | undefined;
        /** same as the header Last-Event-ID */
        since?: string | undefined;
      };
    };
  };
  /** Webhooks with their waiting events and their last failure, without their secrets */
  "GET /v1/webhooks": {
    request: unknown;
    response: WebhookList;
  };
  /** Create a webhook for the whole cluster, or for the caller's project. It receives events from now on */
  "POST /v1/webhooks": {
    request: {
      body: CreateWebhookRequest;
    };
    response: CreatedWebhook;
  };
  /** One webhook with its latest failures, from all nodes */
  "GET /v1/webhooks/{name}": {
    request: {
      params: {
        name: string;
      };
    };
    response: WebhookInfo;
  };
  /** Change the given settings of a webhook. Waiting events stay, and are tried at once */
  "PUT /v1/webhooks/{name}": {
    request: {
      params: {
        name: string;
      };
      body: ChangeWebhookRequest;
    };
    response: Webhook;
  };
  /** Delete a webhook, and the events that wait for it */
  "DELETE /v1/webhooks/{name}": {
    request: {
      params: {
        name: string;
      };
    };
    response: undefined;
  };
  /** Send the event webhook.test from this node, once */
  "POST /v1/webhooks/{name}/test": {
    request: {
      params: {
        name: string;
      };
    };
    response: WebhookTest;
  };
  /** Retry the waiting events now, without their backoff */
  "POST /v1/webhooks/{name}/retry": {
    request: {
      params: {
        name: string;
      };
    };
    response: undefined;
  };
  /** Whether the process responds */
  "GET /healthz": {
    request: {
      query?: {
        /** also lists the checks; a bare `?verbose` responds with text */
        verbose?: boolean | undefined;
      };
    };
    response: {
      status: "ok" | "unavailable";
      checks?: Array<{
        name: string;
        ok: boolean;
        detail: string;
      }>;
    };
  };
  /** Whether the node can take requests */
  "GET /readyz": {
    request: {
      query?: {
        /** also lists the checks; a bare `?verbose` responds with text */
        verbose?: boolean | undefined;
      };
    };
    response: {
      status: "ok" | "unavailable";
      checks?: Array<{
        name: string;
        ok: boolean;
        detail: string;
      }>;
    };
  };
  /** Metrics in Prometheus' text format */
  "GET /metrics": {
    request: unknown;
  };
  /** Check this node and its cluster, with a fix for each problem */
  "GET /v1/doctor": {
    request: {
      query?: {
        /** also sends a HEAD request to this server, through the node's proxy; needs the role `admin` */
        url?: string | undefined;
      };
    };
    response: {
      items: Array<Finding>;
    };
  };
  /** This node's state and recent log for a bug report, without secrets */
  "GET /v1/debug": {
    request: {
      query?: {
        /** include what guests printed, which may be secret */
        guest_output?: boolean | undefined;
      };
    };
    response: {
      files: Record<string, string>;
      missing: Array<string>;
    };
  };
  /** This document */
  "GET /v1/openapi.json": {
    request: unknown;
    response: {
      openapi: string;
      [field: string]: unknown;
    };
  };
}

export type ErrorCode =
  | "invalid_request"
  | "invalid_image_reference"
  | "unauthorized"
  | "forbidden"
  | "host_not_allowed"
  | "not_found"
  | "method_not_allowed"
  | "template_not_found"
  | "template_id_required"
  | "template_has_no_ready_replica"
  | "template_stale_needs_redo"
  | "template_already_exists"
  | "no_failed_template_replicas"
  | "redo_not_allowed"
  | "template_attempt_in_progress"
  | "tag_not_found"
  | "tag_moved"
  | "tag_has_no_history"
  | "name_taken"
  | "template_protected"
  | "template_in_use"
  | "no_template_nodes"
  | "node_not_found"
  | "job_not_found"
  | "job_not_active"
  | "job_cancelled"
  | "job_deadline_exceeded"
  | "job_interrupted"
  | "artifact_not_found"
  | "artifact_not_ready"
  | "artifact_token_invalid"
  | "artifact_source_missing"
  | "provenance_invalid"
  | "packages_unknown"
  | "artifact_corrupt"
  | "backup_invalid"
  | "bundle_invalid"
  | "bundle_untrusted"
  | "bundle_conflict"
  | "sandbox_not_found"
  | "sandbox_already_exists"
  | "move_in_progress"
  | "move_failed"
  | "not_durable"
  | "sandbox_has_volumes"
  | "size_unavailable"
  | "volume_not_found"
  | "volume_already_exists"
  | "name_ambiguous"
  | "volume_in_use"
  | "volume_busy"
  | "volume_damaged"
  | "volume_elsewhere"
  | "network_not_found"
  | "network_already_exists"
  | "network_in_use"
  | "network_conflict"
  | "secret_not_found"
  | "secret_already_exists"
  | "secret_key_missing"
  | "no_capacity"
  | "sandbox_unavailable"
  | "host_port_in_use"
  | "port_closed"
  | "command_not_found"
  | "command_not_executable"
  | "file_not_found"
  | "file_failed"
  | "snapshot_not_found"
  | "snapshot_deleting"
  | "snapshot_in_use"
  | "snapshot_incompatible"
  | "snapshot_not_delivered"
  | "snapshot_foreign"
  | "snapshot_operation_not_found"
  | "snapshot_operation_in_progress"
  | "request_id_conflict"
  | "runtime_ref_not_found"
  | "build_step_failed"
  | "upload_not_found"
  | "upload_in_use"
  | "image_not_found"
  | "image_refused"
  | "image_digest_mismatch"
  | "image_too_large"
  | "image_platform_missing"
  | "image_not_allowed"
  | "image_digest_required"
  | "image_unsigned"
  | "image_signature_invalid"
  | "registry_unauthorized"
  | "registry_unavailable"
  | "ca_invalid"
  | "envd_missing"
  | "disk_space_low"
  | "storage_not_writable"
  | "catalog_locked"
  | "catalog_unavailable"
  | "catalog_degraded"
  | "catalog_corrupt"
  | "catalog_too_new"
  | "idempotency_mismatch"
  | "idempotency_in_progress"
  | "idempotency_answer_dropped"
  | "idempotency_outcome_unknown"
  | "wrong_status"
  | "driver_unavailable"
  | "driver_failed"
  | "not_implemented"
  | "driver_unsupported"
  | "guest_assets_missing"
  | "guest_boot_failed"
  | "guest_probe_failed"
  | "snapshot_failed"
  | "restore_failed"
  | "config_invalid"
  | "daemon_unreachable"
  | "daemon_draining"
  | "quota_exceeded"
  | "too_many_requests"
  | "waiting_for_cluster"
  | "no_quorum"
  | "voter_restored"
  | "not_leader"
  | "leadership_lost"
  | "fenced"
  | "upgrade_incomplete"
  | "not_clustered"
  | "already_clustered"
  | "data_would_be_lost"
  | "leave_incomplete"
  | "node_has_templates"
  | "join_token_invalid"
  | "join_token_expired"
  | "join_token_used"
  | "join_token_revoked"
  | "join_token_not_found"
  | "access_token_not_found"
  | "access_token_name_taken"
  | "project_not_found"
  | "project_name_taken"
  | "project_in_use"
  | "project_suspended"
  | "address_not_allowed"
  | "webhook_not_found"
  | "webhook_name_taken"
  | "cluster_mismatch"
  | "node_name_taken"
  | "clock_skew"
  | "not_a_member"
  | "node_removed"
  | "identity_copied"
  | "peer_unreachable"
  | "wire_invalid"
  | "chunk_mismatch"
  | "fetch_failed"
  | "bucket_unavailable"
  | "payload_too_large"
  | "unsupported_media_type"
  | "range_not_satisfiable"
  | "internal";

export type AccessTokenList = {
  items: Array<{
    token_id: string;
    name: string;
    role: "read" | "use" | "write" | "admin";
    /** the token sees only what this project owns */
    project?: string;
    templates?: Array<string>;
    created_at: string;
    created_by: string;
    expires_at?: string;
    revoked_at?: string;
    revoked_by?: string;
    last_used_at?: string;
    state: "active" | "expired" | "revoked";
    [field: string]: unknown;
  }>;
  /** requests over TCP need a token, also for reading; true once the first token has been created */
  required: boolean;
  /** this node also accepts the tokens of api_token_file, which have the role admin */
  has_token_file?: boolean;
};

export type AcquireRuntimeRefRequest = {
  snapshot_id: string;
  sandbox_id: string;
  node_id?: string | undefined;
  binding_type?: string | undefined;
  sandbox_gen?: number | undefined;
  attached_at?: string | undefined;
};

export type AdoptedCompat = {
  template_id: string;
  /** replicas that now have the versions of their node */
  updated: number;
  /** nodes of these replicas */
  nodes: Array<string>;
};

export type Artifact = {
  artifact_id: string;
  template_spec_fingerprint: string;
  build_key: string;
  source_image_ref: string;
  source_image_digest: string;
  /** the digests of the layers of an image from a registry */
  source_layers?: Array<string>;
  digest: string;
  ext4_size_bytes: number;
  data_bytes: number;
  entries: number;
  /** the parts of an image that is stored in chunks, beginning with its base; parts with the same key are stored once for all images */
  parts?: Array<{
    key: string;
    bytes: number;
  }>;
  writable_layer_size: string;
  image_config?: {
    architecture: string;
    os: string;
    entrypoint: Array<string>;
    cmd: Array<string>;
    env: Array<string>;
    working_dir: string;
    user: string;
    exposed_ports: Array<string>;
    labels: Record<string, string>;
    start?: {
      command?: string;
      /** command that is repeated until it exits with 0 */
      ready?: string;
      [field: string]: unknown;
    };
    health_check?: {
      /** exit code 0 means healthy */
      command: Array<string>;
      /** default: 30 s */
      interval_ms?: number;
      /** default: 30 s */
      timeout_ms?: number;
      /** time after the start in which failed checks do not count */
      start_period_ms?: number;
      /** interval during the start period; default: 5 s */
      start_interval_ms?: number;
      /** number of failed checks in a row after which the sandbox is unhealthy; default: 3 */
      retries?: number;
    };
    stop_signal?: string;
    volumes?: Array<string>;
    shell?: Array<string>;
    on_build?: Array<string>;
    [field: string]: unknown;
  };
  status: "PENDING" | "BUILDING" | "READY" | "FAILED" | "CLEANUP_PENDING" | "ORPHANED";
  last_error: string;
  gc_deadline: number;
  unreferenced_at?: string;
  contested?: boolean;
  cleaned_by?: Array<string>;
  cube_egress_ca_baked: boolean;
  cube_egress_ca_fingerprint: string;
  cube_egress_ca_targets_written: number;
  builder?: {
    node_id: string;
    template_id: string;
    epoch: number;
  };
  built_on?: string;
  /** present if the artifact is a file of this template's saved guest; it is kept until the template's other nodes have fetched it */
  base_of?: {
    template_id: string;
    generation: number;
  };
  /** absent if the node that built the artifact did not sign it */
  provenance?: {
    /** the image's reference as it was given; for a committed sandbox, that of the sandbox's template */
    image_ref: string;
    /** blank for a committed sandbox */
    image_digest: string;
    artifact_digest: string;
    /** program and version */
    builder: string;
    node_id: string;
    built_at: string;
    /** further settings that affected the artifact's content */
    options: Record<string, string>;
    /** SHA-256 of the list of packages */
    packages_digest?: string;
    /** peer id of the signing node, which contains its public key */
    key: string;
    /** Ed25519, in base64 */
    signature: string;
    [field: string]: unknown;
  };
  created_at: string;
  updated_at: string;
  holders: Array<string>;
  /** disk space on the responding node, including shared chunks; absent if that node lacks the artifact */
  disk_bytes?: number;
  /** who signed the provenance; only when a single artifact is requested */
  provenance_status?: "unknown" | "member" | "foreign" | "invalid";
  [field: string]: unknown;
};

export type ArtifactWhy = {
  artifact_id: string;
  status: "PENDING" | "BUILDING" | "READY" | "FAILED" | "CLEANUP_PENDING" | "ORPHANED";
  why: string;
  references: Array<{
    kind: "template" | "snapshot" | "job";
    id: string;
    status: string;
    why: string;
  }>;
  unreferenced_at?: string;
  kept_until: string;
  nodes: Array<{
    node_id: string;
    is_member: boolean;
    healthy: boolean;
    holding: "complete" | "partial" | "none";
    size_bytes: number;
    is_removing: boolean;
    replicas: Array<string>;
    runtime_ref_count: number;
    sandboxes: Array<string>;
  }>;
};

export type AuditPage = {
  /** newest first; with `after`, oldest first */
  items: Array<{
    /** node that handled the request */
    node_id: string;
    sequence: number;
    at: string;
    /** the caller: socket, token:NAME, page:SESSION or anonymous */
    actor: string;
    /** method and route, such as DELETE /v1/templates/{id} */
    action: string;
    subject: string;
    /** ok, or the error's code */
    result: string;
    request_id: string;
    /** from: address of the caller; via: node that passed the request on; name: the subject's name, or the tag that was typed; … */
    details?: Record<string, unknown>;
    [field: string]: unknown;
  }>;
  /** present if there may be older rows, even if this page is not full */
  next_token?: string;
  /** pass this value as `after` to get the rows that are written later */
  read_to: string;
  /** nodes whose rows are missing here */
  unanswered: Array<{
    node_id: string;
    reason: string;
  }>;
};

export type AuditReport = {
  intact: boolean;
  nodes: Array<{
    intact: boolean;
    /** sequence number of the last row */
    rows?: number;
    /** number of old rows without a hash, which cannot be verified */
    unchained?: number;
    head?: string;
    /** first row that is wrong or missing */
    sequence?: number;
    reason?: string;
    node_id: string;
    /** number of earlier ends of the node's trail that other nodes had recorded */
    witnessed: number;
    [field: string]: unknown;
  }>;
  unanswered: Array<{
    node_id: string;
    reason: string;
  }>;
};

export type BatchEvent = {
  sandbox?: Sandbox;
  error?: {
    code: string;
    detail: string;
  };
  /** number of the sandbox in the batch, from 1; results arrive in the order in which the starts end */
  index?: number;
  /** present in the last line */
  done?: {
    started: number;
    failed: number;
  };
};

export type Bucket = {
  /** the bucket's URL with the prefix; blank if the responding node has no bucket */
  url: string;
  /** identifies the key without revealing it; blank if it is unknown */
  key_id: string;
  /** why the bucket cannot be used; the other fields are then empty */
  problem?: string;
  /** number of images, snapshots and checkpoints that are in use and stored in the bucket */
  stored_count: number;
  pending_count: number;
  /** what is not in the bucket yet; at most 1000 */
  pending: Array<{
    kind: "image" | "snapshot" | "checkpoint";
    /** for an image: the id of a template or snapshot that uses the image */
    id: string;
    reason: string;
  }>;
  /** other clusters that have used the bucket with the same key, such as a lost cluster; their data stays until it is released */
  other_clusters: Array<{
    id: string;
    entry_count: number;
  }>;
};

export type BuildCache = {
  items: Array<{
    id: string;
    node_id: string;
    /** disk space of the step; a file that several steps share counts for the earliest step */
    bytes: number;
    /** a running build needs the step */
    in_use: boolean;
    used_at: string;
  }>;
  /** the nodes that are missing from this result */
  unanswered: Array<{
    node_id: string;
    reason: string;
  }>;
};

export type BuildTemplateRequest = {
  request_id?: string | undefined;
  display_name?: string | undefined;
  /** tags that move to the template when it is READY */
  tags?: ReadonlyArray<string> | undefined;
  labels?: Record<string, string> | undefined;
  stages: ReadonlyArray<{
    name?: string | undefined;
    image?: string | undefined;
    template?: string | undefined;
    /** name or number of an earlier stage */
    stage?: string | undefined;
    at?: string | undefined;
    steps: ReadonlyArray<{
      at?: string | undefined;
      force?: boolean | undefined;
      partial?: boolean | undefined;
      type: "run";
      /** program and arguments, without expansion of variables */
      words: ReadonlyArray<string>;
      /** runs the program as this user instead of the stage's user */
      user?: string | undefined;
      /** standard input of the program */
      input?: string | undefined;
      /** secrets whose placeholders the program gets */
      secrets?: ReadonlyArray<{
        name: string;
        /** environment variable that gets the placeholder; default: the secret's name in capitals, with _ for dots and dashes */
        variable?: string | undefined;
      }> | undefined;
    } | {
      at?: string | undefined;
      force?: boolean | undefined;
      partial?: boolean | undefined;
      type: "env";
      values: ReadonlyArray<readonly [string, string]>;
    } | {
      at?: string | undefined;
      force?: boolean | undefined;
      partial?: boolean | undefined;
      type: "arguments";
      values: ReadonlyArray<readonly [string, string]>;
    } | {
      at?: string | undefined;
      force?: boolean | undefined;
      partial?: boolean | undefined;
      type: "workdir";
      path: string;
    } | {
      at?: string | undefined;
      force?: boolean | undefined;
      partial?: boolean | undefined;
      type: "user";
      name: string;
      /** creates the user if missing, with a home folder and full sudo rights */
      create?: boolean | undefined;
    } | {
      at?: string | undefined;
      force?: boolean | undefined;
      partial?: boolean | undefined;
      type: "copy";
      upload?: string | undefined;
      /** name or number of an earlier stage */
      stage?: string | undefined;
      /** paths in the archive or stage; a folder stands for its content. `*`, `?` and `[…]` are wildcards */
      sources: ReadonlyArray<string>;
      /** the destination. It is treated as a folder if it ends with a slash, if it is an existing folder, or if there are several sources */
      to: string;
      /** user or user:group; the stage's user by default */
      owner?: string | undefined;
      /** without `owner`: files keep the owners that they have in the archive or stage */
      keep_owner?: boolean | undefined;
      /** paths to leave out, relative to each source, as in .dockerignore */
      exclude?: ReadonlyArray<string> | undefined;
      mode?: string | undefined;
      /** instead of `mode`: a change in chmod's symbolic notation, such as `u=rwX,go=rX` */
      chmod?: string | undefined;
      /** with `stage`: also copies each source's parent folders, beginning after `/./` if the path has that; `**` matches any folders */
      parents?: boolean | undefined;
      /** with `upload`: a second upload that has each entry's modification time in seconds, as an 8-byte big-endian float. The times do not affect the build cache */
      times?: string | undefined;
    }>;
  }>;
  /** maps a stage's `image` to the digest that is pulled for it, wherever its tag points */
  image_digests?: Record<string, string> | undefined;
  image_changes?: {
    /** null removes the parent image's health check */
    health_check?: {
      /** exit code 0 means healthy */
      command: ReadonlyArray<string>;
      /** default: 30 s */
      interval_ms?: number | undefined;
      /** default: 30 s */
      timeout_ms?: number | undefined;
      /** time after the start in which failed checks do not count */
      start_period_ms?: number | undefined;
      /** interval during the start period; default: 5 s */
      start_interval_ms?: number | undefined;
      /** number of failed checks in a row after which the sandbox is unhealthy; default: 3 */
      retries?: number | undefined;
    } | null | undefined;
    stop_signal?: string | undefined;
    volumes?: ReadonlyArray<string> | undefined;
    shell?: ReadonlyArray<string> | undefined;
    on_build?: ReadonlyArray<string> | undefined;
    entrypoint?: ReadonlyArray<string> | undefined;
    cmd?: ReadonlyArray<string> | undefined;
    exposed_ports?: ReadonlyArray<number> | undefined;
    labels?: Record<string, string> | undefined;
    exposed_udp_ports?: ReadonlyArray<number> | undefined;
  } | undefined;
  /** builds only this architecture and those in `variants`; default: the architectures of the nodes */
  platform?: string | undefined;
  /** with platform: the steps for other architectures */
  variants?: {
    amd64?: {
      stages: ReadonlyArray<{
        name?: string | undefined;
        image?: string | undefined;
        template?: string | undefined;
        /** name or number of an earlier stage */
        stage?: string | undefined;
        at?: string | undefined;
        steps: ReadonlyArray<{
          at?: string | undefined;
          force?: boolean | undefined;
          partial?: boolean | undefined;
          type: "run";
          /** program and arguments, without expansion of variables */
          words: ReadonlyArray<string>;
          /** runs the program as this user instead of the stage's user */
          user?: string | undefined;
          /** standard input of the program */
          input?: string | undefined;
          /** secrets whose placeholders the program gets */
          secrets?: ReadonlyArray<{
            name: string;
            /** environment variable that gets the placeholder; default: the secret's name in capitals, with _ for dots and dashes */
            variable?: string | undefined;
          }> | undefined;
        } | {
          at?: string | undefined;
          force?: boolean | undefined;
          partial?: boolean | undefined;
          type: "env";
          values: ReadonlyArray<readonly [string, string]>;
        } | {
          at?: string | undefined;
          force?: boolean | undefined;
          partial?: boolean | undefined;
          type: "arguments";
          values: ReadonlyArray<readonly [string, string]>;
        } | {
          at?: string | undefined;
          force?: boolean | undefined;
          partial?: boolean | undefined;
          type: "workdir";
          path: string;
        } | {
          at?: string | undefined;
          force?: boolean | undefined;
          partial?: boolean | undefined;
          type: "user";
          name: string;
          /** creates the user if missing, with a home folder and full sudo rights */
          create?: boolean | undefined;
        } | {
          at?: string | undefined;
          force?: boolean | undefined;
          partial?: boolean | undefined;
          type: "copy";
          upload?: string | undefined;
          /** name or number of an earlier stage */
          stage?: string | undefined;
          /** paths in the archive or stage; a folder stands for its content. `*`, `?` and `[…]` are wildcards */
          sources: ReadonlyArray<string>;
          /** the destination. It is treated as a folder if it ends with a slash, if it is an existing folder, or if there are several sources */
          to: string;
          /** user or user:group; the stage's user by default */
          owner?: string | undefined;
          /** without `owner`: files keep the owners that they have in the archive or stage */
          keep_owner?: boolean | undefined;
          /** paths to leave out, relative to each source, as in .dockerignore */
          exclude?: ReadonlyArray<string> | undefined;
          mode?: string | undefined;
          /** instead of `mode`: a change in chmod's symbolic notation, such as `u=rwX,go=rX` */
          chmod?: string | undefined;
          /** with `stage`: also copies each source's parent folders, beginning after `/./` if the path has that; `**` matches any folders */
          parents?: boolean | undefined;
          /** with `upload`: a second upload that has each entry's modification time in seconds, as an 8-byte big-endian float. The times do not affect the build cache */
          times?: string | undefined;
        }>;
      }>;
      image_changes?: {
        /** null removes the parent image's health check */
        health_check?: {
          /** exit code 0 means healthy */
          command: ReadonlyArray<string>;
          /** default: 30 s */
          interval_ms?: number | undefined;
          /** default: 30 s */
          timeout_ms?: number | undefined;
          /** time after the start in which failed checks do not count */
          start_period_ms?: number | undefined;
          /** interval during the start period; default: 5 s */
          start_interval_ms?: number | undefined;
          /** number of failed checks in a row after which the sandbox is unhealthy; default: 3 */
          retries?: number | undefined;
        } | null | undefined;
        stop_signal?: string | undefined;
        volumes?: ReadonlyArray<string> | undefined;
        shell?: ReadonlyArray<string> | undefined;
        on_build?: ReadonlyArray<string> | undefined;
        entrypoint?: ReadonlyArray<string> | undefined;
        cmd?: ReadonlyArray<string> | undefined;
        exposed_ports?: ReadonlyArray<number> | undefined;
        labels?: Record<string, string> | undefined;
      } | undefined;
    } | undefined;
    arm64?: {
      stages: ReadonlyArray<{
        name?: string | undefined;
        image?: string | undefined;
        template?: string | undefined;
        /** name or number of an earlier stage */
        stage?: string | undefined;
        at?: string | undefined;
        steps: ReadonlyArray<{
          at?: string | undefined;
          force?: boolean | undefined;
          partial?: boolean | undefined;
          type: "run";
          /** program and arguments, without expansion of variables */
          words: ReadonlyArray<string>;
          /** runs the program as this user instead of the stage's user */
          user?: string | undefined;
          /** standard input of the program */
          input?: string | undefined;
          /** secrets whose placeholders the program gets */
          secrets?: ReadonlyArray<{
            name: string;
            /** environment variable that gets the placeholder; default: the secret's name in capitals, with _ for dots and dashes */
            variable?: string | undefined;
          }> | undefined;
        } | {
          at?: string | undefined;
          force?: boolean | undefined;
          partial?: boolean | undefined;
          type: "env";
          values: ReadonlyArray<readonly [string, string]>;
        } | {
          at?: string | undefined;
          force?: boolean | undefined;
          partial?: boolean | undefined;
          type: "arguments";
          values: ReadonlyArray<readonly [string, string]>;
        } | {
          at?: string | undefined;
          force?: boolean | undefined;
          partial?: boolean | undefined;
          type: "workdir";
          path: string;
        } | {
          at?: string | undefined;
          force?: boolean | undefined;
          partial?: boolean | undefined;
          type: "user";
          name: string;
          /** creates the user if missing, with a home folder and full sudo rights */
          create?: boolean | undefined;
        } | {
          at?: string | undefined;
          force?: boolean | undefined;
          partial?: boolean | undefined;
          type: "copy";
          upload?: string | undefined;
          /** name or number of an earlier stage */
          stage?: string | undefined;
          /** paths in the archive or stage; a folder stands for its content. `*`, `?` and `[…]` are wildcards */
          sources: ReadonlyArray<string>;
          /** the destination. It is treated as a folder if it ends with a slash, if it is an existing folder, or if there are several sources */
          to: string;
          /** user or user:group; the stage's user by default */
          owner?: string | undefined;
          /** without `owner`: files keep the owners that they have in the archive or stage */
          keep_owner?: boolean | undefined;
          /** paths to leave out, relative to each source, as in .dockerignore */
          exclude?: ReadonlyArray<string> | undefined;
          mode?: string | undefined;
          /** instead of `mode`: a change in chmod's symbolic notation, such as `u=rwX,go=rX` */
          chmod?: string | undefined;
          /** with `stage`: also copies each source's parent folders, beginning after `/./` if the path has that; `**` matches any folders */
          parents?: boolean | undefined;
          /** with `upload`: a second upload that has each entry's modification time in seconds, as an 8-byte big-endian float. The times do not affect the build cache */
          times?: string | undefined;
        }>;
      }>;
      image_changes?: {
        /** null removes the parent image's health check */
        health_check?: {
          /** exit code 0 means healthy */
          command: ReadonlyArray<string>;
          /** default: 30 s */
          interval_ms?: number | undefined;
          /** default: 30 s */
          timeout_ms?: number | undefined;
          /** time after the start in which failed checks do not count */
          start_period_ms?: number | undefined;
          /** interval during the start period; default: 5 s */
          start_interval_ms?: number | undefined;
          /** number of failed checks in a row after which the sandbox is unhealthy; default: 3 */
          retries?: number | undefined;
        } | null | undefined;
        stop_signal?: string | undefined;
        volumes?: ReadonlyArray<string> | undefined;
        shell?: ReadonlyArray<string> | undefined;
        on_build?: ReadonlyArray<string> | undefined;
        entrypoint?: ReadonlyArray<string> | undefined;
        cmd?: ReadonlyArray<string> | undefined;
        exposed_ports?: ReadonlyArray<number> | undefined;
        labels?: Record<string, string> | undefined;
      } | undefined;
    } | undefined;
  } | undefined;
  start?: {
    command?: string | undefined;
    /** command that runs every 2 seconds until it exits with 0; then the guest is saved */
    ready?: string | undefined;
  } | undefined;
  /** HTTP check that must succeed before the guest is saved; without `path`, any response is enough */
  probe?: {
    port: number;
    path?: string | undefined;
    timeout_ms?: number | undefined;
    failure_threshold?: number | undefined;
  } | undefined;
  /** runs every step again, without the cache */
  force?: boolean | undefined;
  /** makes an image that /v1/images lists. Its sandboxes start without a command, it is stored on demand, and it expires if it has no name. Repeating an unchanged build that is based on templates returns a finished job with the same template */
  as_image?: boolean | undefined;
  /** with as_image: marks the image as the commit of a container, and has the id of that container's image */
  parent_image?: string | undefined;
  /** login for the registry of the first image; other registries do not get it */
  registry_username?: string | undefined;
  registry_password?: string | undefined;
  /** 10Gi by default */
  writable_layer_size?: string | undefined;
  /** processors of the build and of the template's sandboxes; default: 2000m */
  cpu?: string | undefined;
  /** memory of the build and of the template's sandboxes; default: 2000Mi */
  memory?: string | undefined;
  exposed_ports?: ReadonlyArray<number> | undefined;
  /** network rules of the template's sandboxes, besides those of a parent template */
  cube_network_config?: NetworkConfig | undefined;
  /** network rules of the steps */
  step_network?: {
    /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
    allow_internet_access?: boolean | undefined;
    /** addresses, networks and domains that may be reached, whatever deny_out says */
    allow_out?: ReadonlyArray<string> | undefined;
    /** addresses and networks that can't be reached */
    deny_out?: ReadonlyArray<string> | undefined;
  } | undefined;
  /** HTTP rules of the steps */
  step_rules?: ReadonlyArray<{
    /** name in the request log; default: the rule's position */
    name?: string | undefined;
    action: "allow" | "deny";
    /** default: all hosts */
    host?: string | undefined;
    scheme?: "http" | "https" | undefined;
    /** default: all methods */
    methods?: ReadonlyArray<string> | undefined;
    /** * stands for any characters, also for /; default: all paths */
    path?: string | undefined;
    /** headers to set in HTTPS requests; a value may contain ${secrets.NAME}. Responses of the API hide the values */
    headers?: Record<string, string> | undefined;
    /** values that are masked in responses, as secrets are */
    hidden_values?: ReadonlyArray<string> | undefined;
  }> | undefined;
  /** added to /etc/hosts while the steps run */
  step_hosts?: ReadonlyArray<{
    name: string;
    address: string;
  }> | undefined;
  /** resource limits of the steps' commands; -1: no limit */
  step_ulimits?: ReadonlyArray<{
    name: "cpu" | "fsize" | "data" | "stack" | "core" | "rss" | "nproc" | "nofile" | "memlock" | "as" | "locks" | "sigpending" | "msgqueue" | "nice" | "rtprio" | "rttime";
    soft: number;
    hard: number;
  }> | undefined;
  distribution_scope?: ReadonlyArray<string> | undefined;
  /** only some nodes store the image, and they add only the chunks that the steps have changed; default: the setting on_demand_builds of the node that gets the request */
  on_demand?: boolean | undefined;
  /** with on_demand: number of nodes that store the whole image; default: 2 */
  copies?: number | undefined;
  /** delete the template after it has had no sandbox on any node for this many seconds */
  expire_after_s?: number | undefined;
};

export type Caller = {
  actor: string;
  role: string;
  project?: string;
  /** with the role `use`: patterns of the templates that the token may run */
  templates?: Array<string>;
};

export type ChangeProcessRequest = {
  /** sent to the process and its group */
  signal?: number | undefined;
  /** the terminal's new size */
  terminal?: {
    columns: number;
    rows: number;
  } | undefined;
};

export type ChangeProjectRequest = {
  /** sandboxes that run at once in the cluster; null: no limit */
  max_sandboxes?: number | null | undefined;
  /** sum of the memory sizes of the project's running sandboxes; null: no limit */
  max_memory_mib?: number | null | undefined;
  /** sum of the processors of the project's running sandboxes; null: no limit */
  max_cpus?: number | null | undefined;
  /** size of the project's sandboxes, checkpoints, snapshots, volumes, templates, uploads and builds; null: no limit */
  max_disk_bytes?: number | null | undefined;
  /** time that one sandbox may run, over all its resumes; null: no limit */
  max_lifetime_s?: number | null | undefined;
  /** time after which a paused sandbox is deleted; null: no limit */
  max_paused_s?: number | null | undefined;
  /** number of private networks; null: no limit */
  max_networks?: number | null | undefined;
  /** starts, copies and resumes within any 60 seconds; null: no limit */
  max_starts_per_minute?: number | null | undefined;
  /** changes of the rules that a destination must pass besides each guest's own rules; null: no rules */
  network?: NetworkConfig | null | undefined;
  /** highest disk_bytes_per_s of each of the project's guests; null: no ceiling */
  max_disk_bytes_per_s?: number | null | undefined;
  /** highest disk_iops of each of the project's guests; null: no ceiling */
  max_disk_iops?: number | null | undefined;
  /** highest network_bytes_per_s of each of the project's guests; null: no ceiling */
  max_network_bytes_per_s?: number | null | undefined;
  /** default of sleep_after_s for new sandboxes; 0: they never sleep; null: no default */
  sleep_after_s?: number | null | undefined;
  /** default of durable for new sandboxes; null: no default */
  durable?: boolean | null | undefined;
  /** default of checkpoint_every_s for new durable sandboxes; null: no default */
  checkpoint_every_s?: number | null | undefined;
  /** folders on the hosts in which the project's tokens may name local images; default: none */
  image_paths?: ReadonlyArray<string> | undefined;
  /** private and denied addresses that the project's pulls and webhooks may reach: HOST, HOST:PORT or CIDR; default: none */
  private_addresses?: ReadonlyArray<string> | undefined;
  /** registries for which the project's pulls use the nodes' saved logins; default: none */
  registry_logins?: ReadonlyArray<string> | undefined;
};

export type ChangeWebhookRequest = {
  /** URL that receives the events; responses show only its origin, because the rest may be secret */
  url?: string | undefined;
  /** types of events, or groups such as sandbox.*; default: all */
  events?: ReadonlyArray<string> | undefined;
  /** secret that signs the events; default: a generated secret */
  secret?: string | undefined;
  /** attempts until an event is dropped; default: 36, which take about a day */
  attempts?: number | undefined;
};

export type ChangedEgress = {
  sandbox_id: string;
  name?: string;
  /** the project that owns this object */
  project?: string;
  template_id: string;
  generation?: number;
  snapshot_id?: string;
  /** present for a fork: the original sandbox */
  forked_from?: string;
  node_id: string;
  /** the sandbox's node before its last move */
  moved_from?: string;
  /** number of moves between nodes; absent if there were none */
  move_count?: number;
  /** node labels that the start request demanded; they also limit the sandbox's moves */
  node_labels?: Record<string, string>;
  status: "STARTING" | "RUNNING" | "PAUSED" | "STOPPED" | "DELETED";
  /** the problem, if the sandbox exists but cannot be used */
  note?: string;
  /** only in lists: the sandbox's node does not respond, so `status` is the last known status */
  unreachable?: boolean;
  /** the sandbox's network rules; absent if it has none */
  network?: {
    /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
    allow_internet_access?: boolean;
    /** addresses, networks and domains that may be reached, whatever deny_out says */
    allow_out?: Array<string>;
    /** addresses and networks that can't be reached */
    deny_out?: Array<string>;
  };
  /** the sandbox's secrets, HTTP rules and upstream proxy, without secret values */
  egress?: {
    /** the first rule that matches decides; a request without a match is allowed */
    rules?: Array<{
      /** name in the request log; default: the rule's position */
      name?: string;
      action: "allow" | "deny";
      /** default: all hosts */
      host?: string;
      scheme?: "http" | "https";
      /** default: all methods */
      methods?: Array<string>;
      /** * stands for any characters, also for /; default: all paths */
      path?: string;
      /** headers to set in HTTPS requests; a value may contain ${secrets.NAME}. Responses of the API hide the values */
      headers?: Record<string, string>;
      /** values that are masked in responses, as secrets are */
      hidden_values?: Array<string>;
    }>;
    /** upstream proxy for all TCP connections that the network rules allow */
    proxy?: {
      url: string;
      /** connects to the proxy by TLS, as https:// does */
      tls?: {
        ca?: string;
        server_name?: string;
      };
    };
    secrets?: Array<{
      name: string;
      /** environment variable that gets the placeholder; default: the secret's name in capitals, with _ for dots and dashes */
      variable?: string;
    }>;
  };
  /** the sandbox's own network rules, while its private networks cut it off from the outside. They apply again when it joins a network that is not internal */
  suspended_network?: {
    /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
    allow_internet_access?: boolean;
    /** addresses, networks and domains that may be reached, whatever deny_out says */
    allow_out?: Array<string>;
    /** addresses and networks that can't be reached */
    deny_out?: Array<string>;
  };
  /** network rules from the sandbox's template that a token with the role `use` could not replace. A destination must pass every set, and `network` too */
  inherited_network?: Array<{
    /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
    allow_internet_access?: boolean;
    /** addresses, networks and domains that may be reached, whatever deny_out says */
    allow_out?: Array<string>;
    /** addresses and networks that can't be reached */
    deny_out?: Array<string>;
  }>;
  /** the volumes that were attached as disks at the sandbox's last start */
  volumes?: Array<{
    /** name of a volume */
    name: string;
    /** folder in which the sandbox sees the volume; created if necessary */
    path: string;
    /** many sandboxes can read a volume at once, as long as no sandbox writes to it */
    read_only?: boolean;
  }>;
  /** volumes that other sandboxes may use at the same time */
  mounts?: Array<{
    /** name of a volume */
    name: string;
    /** folder in which the sandbox sees the volume; created if necessary */
    path: string;
    read_only?: boolean;
    /** a folder or file in the volume, which is mounted instead of the whole volume; it must exist at the start */
    subpath?: string;
    /** an empty volume gets the files, owner and mode that the image has at the path; applies only until the main command first starts */
    fill?: boolean;
    /** the volume belongs to the sandbox; delete_when, or a deletion with volumes=true, deletes both */
    anonymous?: boolean;
  }>;
  /** volumes that are not mounted, but stand for folders which a client serves */
  served_volumes?: Array<string>;
  /** volumes that are not mounted yet, because their files are still in a container's folder */
  deferred_mounts?: Array<{
    /** name of a volume */
    name: string;
    /** folder in which the sandbox sees the volume; created if necessary */
    path: string;
    read_only?: boolean;
    /** a folder or file in the volume, which is mounted instead of the whole volume; it must exist at the start */
    subpath?: string;
    /** an empty volume gets the files, owner and mode that the image has at the path; applies only until the main command first starts */
    fill?: boolean;
    /** the volume belongs to the sandbox; delete_when, or a deletion with volumes=true, deletes both */
    anonymous?: boolean;
  }>;
  /** the client program that manages the object; this grants no access */
  owner?: {
    /** such as docker or mcp */
    client: string;
    /** tells instances of that client apart */
    id?: string;
  };
  /** present for a temporary guest that gives access to files: volume or image */
  purpose?: string;
  /** present while a stopped sandbox is booted without its command, as by POST /v1/sandboxes/{id}/lease; the guest stops when the last lease ends */
  lease?: {
    /** the sandbox's restart policy applies again when the last lease ends */
    restarts: boolean;
  };
  /** a problem that does not keep the sandbox from being used */
  warning?: string;
  /** why the sandbox ended */
  end?: {
    reason: "exited" | "out_of_memory" | "powered_off" | "timed_out" | "killed" | "node_lost" | "unknown";
    exit_code?: number;
    /** the signal that killed the sandbox's command */
    signal?: number;
    /** a stop of the sandbox has sent that signal */
    by_stop?: boolean;
    detail?: string;
    /** present if the node stopped the guest for writing too much: `disk_quota` is the project's quota, and `disk_reserve`, for a build's guest, is the node's last free space */
    exceeded?: string;
    at: string;
    [field: string]: unknown;
  };
  /** state of the main command; present if a client has set one */
  main?: {
    /** the main command has not been started since the sandbox's last boot */
    pending?: boolean;
    /** when the main command was last started */
    started_at?: string;
    /** with delete_when: detached, the command awaits no input, and so may finish without a client that has lost its connection */
    runs_unattended?: boolean;
    /** how the main command ended before the sandbox's last boot */
    earlier_end?: {
      reason: "exited" | "out_of_memory" | "powered_off" | "timed_out" | "killed" | "node_lost" | "unknown";
      exit_code?: number;
      /** the signal that killed the sandbox's command */
      signal?: number;
      /** a stop of the sandbox has sent that signal */
      by_stop?: boolean;
      detail?: string;
      /** present if the node stopped the guest for writing too much: `disk_quota` is the project's quota, and `disk_reserve`, for a build's guest, is the node's last free space */
      exceeded?: string;
      at: string;
      [field: string]: unknown;
    };
    /** why the main command could not be started */
    error?: {
      code: string;
      detail: string;
    };
    /** present if the main command has a health check */
    health?: "starting" | "healthy" | "unhealthy";
    [field: string]: unknown;
  };
  /** the goal of an unfinished start; absent once the start has ended */
  wanted?: {
    /** command: a guest that runs the command; idle: a guest without the command; stopped: no guest, because a stop has cancelled the start */
    state: "command" | "idle" | "stopped";
    cause: "creation" | "request" | "policy" | "resume" | "rollback" | "lease";
    /** the guest boots without the template's own command */
    boots_idle?: boolean;
    /** the sandbox's timeout, counted from the boot */
    timeout_s?: number;
    /** rest of the grace period of a stop that the host's shutdown interrupted */
    grace_s?: number;
    /** the paused sandbox has yet to boot from its disk */
    resumes?: boolean;
    /** the networks that the sandbox has yet to join, and the role of the caller that created the sandbox */
    joins?: {
      networks: Array<{
        /** further names, besides the sandbox's name and host name */
        aliases?: Array<string>;
        /** default: the first free address */
        address?: string;
        /** further names of other members, which only this sandbox sees */
        links?: Array<{
          name: string;
          alias: string;
        }>;
        /** the guest resolves members' names at 127.0.0.11, and eth0 gets this network's address; default: true with `guest.container` */
        name_server?: boolean;
        name: string;
      }>;
      role?: "read" | "use" | "write" | "admin";
    };
    /** why a network has refused the sandbox; the next start tries again */
    join_error?: string;
    [field: string]: unknown;
  };
  /** absent: amd64 */
  architecture?: string;
  /** present if template_id is a variant for another architecture: the id of the main template */
  variant_of?: string;
  /** the sandbox was started with `main`, `guest` or `client_data` */
  has_config?: boolean;
  pid?: number;
  ports: Record<string, {
    host: string;
    port: number;
  }>;
  labels: Record<string, string>;
  timings: Record<string, number>;
  created_at: string;
  /** the caller that started the sandbox, named as in the audit trail */
  started_by?: string;
  /** id of the access token that started the sandbox */
  token_id?: string;
  /** id of the OpenTelemetry trace, if there is one */
  trace_id?: string;
  timeout_s?: number;
  /** when the timeout expires; absent while the sandbox is paused */
  end_at?: string;
  idle_timeout_s?: number;
  /** when the idle timeout expires unless the sandbox is used; present while the sandbox is RUNNING */
  idle_end_at?: string;
  /** pause: the sandbox is paused at its timeout; stop, or absent: the sandbox is deleted */
  on_timeout?: "stop" | "pause";
  auto_resume?: boolean;
  auto_resume_timeout_s?: number;
  delete_after_s?: number;
  /** delete_after_s counts from no earlier time */
  delete_after_set_at?: string;
  delete_when?: "stopped" | "detached";
  /** filesystem saves only the disk, so a resume boots the sandbox; default: full */
  timeout_pause_mode?: "full" | "filesystem";
  /** the restart policy */
  restart?: string;
  /** restarts by the restart policy since the last requested start */
  restart_count?: number;
  /** when the restart policy last restarted the sandbox */
  restarted_at?: string;
  /** why the node paused the sandbox without a request */
  pause_reason?: string;
  /** present while the sandbox sleeps because its node lacks memory; it continues when there is room */
  memory_wait?: {
    /** free memory at which the sandbox continues at once */
    bytes: number;
    /** number of consecutive pauses for lack of memory */
    pauses: number;
    /** number of those pauses in which the sandbox used most of its node's memory */
    fills: number;
  };
  /** why the node could not restart or resume the sandbox */
  restart_error?: string;
  /** the sandbox was stopped on purpose, so its restart policy does not start it again */
  stop_requested?: boolean;
  /** delete_when does not delete the stopped sandbox, because the stop had `keep` or was part of a rollback */
  stop_keeps?: boolean;
  /** present if the sandbox was paused for its host's shutdown, a move or its project's suspension; it then resumes by itself */
  shutdown_pause?: {
    /** when the timeout expires after the resume */
    end_at?: string;
    /** number of failed attempts to resume the sandbox */
    failures?: number;
    /** a move paused the sandbox, so its restart policy does not boot it */
    for_move?: boolean;
    /** the sandbox continues when its project's suspension ends */
    for_suspension?: boolean;
    /** instead of end_at: seconds of the timeout that are left after the resume */
    left_s?: number;
    /** the sandbox was asleep, and sleeps again afterwards */
    was_asleep?: boolean;
  };
  /** suspended time of the project (see its past_suspensions) by which the sandbox's deadlines have already been extended */
  project_suspended_ms?: number;
  /** when the project's last suspension ended; limits on the time paused or stopped count from then on */
  project_resumed_at?: string;
  /** processes that are killed as soon as the sandbox runs again */
  pending_kills?: {
    pids: Array<number>;
    /** identifies the guest in which these processes run */
    guest: string;
  };
  paused_at?: string;
  /** idle seconds after which the sandbox sleeps */
  sleep_after_s?: number;
  /** present while the sandbox sleeps: its status is RUNNING, it has no process, and any use wakes it */
  asleep_since?: string;
  /** the sandbox has a copy outside its node, so it survives the loss of that node */
  durable?: boolean;
  checkpoint_every_s?: number;
  /** the latest copy of a durable sandbox outside its node */
  checkpoint?: {
    taken_at: string;
    /** the sandbox has not run since the checkpoint, so no work would be lost */
    is_current: boolean;
    holders: Array<string>;
    /** size that counts towards the disk quota */
    size_bytes?: number;
  };
  /** present if the sandbox's node was lost and the sandbox continues from a checkpoint; removed at its next pause */
  recovered?: {
    at: string;
    /** when the checkpoint was taken */
    checkpoint_at: string;
    /** the sandbox may have kept running after the checkpoint; that work is lost */
    may_lack_work: boolean;
  };
  /** present for an outdated copy of the sandbox with this id. Another node took that sandbox over while this node was away, and this node kept its own version so that you can rescue files */
  stale_copy_of?: string;
  /** present if the project's max_lifetime_s has set end_at: when the sandbox's own timeout would expire, or null if it has none */
  requested_end_at?: string | null;
  /** when the project's max_paused_s deletes the paused sandbox */
  paused_until?: string;
  /** for a project's sandbox: time of its last start or resume */
  running_since?: string;
  /** for a project's sandbox: seconds that it ran before running_since */
  ran_s?: number;
  /** filesystem saves only the disk, so a resume boots the sandbox; default: full */
  pause_mode?: "full" | "filesystem";
  /** time of the sandbox's last rollback */
  rolled_back_at?: string;
  /** everybody who reaches a node may use the sandbox's ports, without a token */
  public_ports?: boolean;
  /** Host header of requests to the sandbox's ports; ${PORT} stands for the port */
  request_host?: string;
  /** ports that speak HTTPS; their certificates are not checked */
  https_ports?: Array<number>;
  /** the gateway does not reach servers that listen only on the guest's loopback; forks, snapshots and commits keep this */
  hide_localhost?: boolean;
  /** token for the sandbox's ports, to send in E2B-Traffic-Access-Token; shown only to callers who may work in the sandbox */
  traffic_token?: string;
  /** token for envd's protocol at port 49983, to send in X-Access-Token; shown only to callers who may work in the sandbox */
  envd_token?: string;
  cpu_count?: number;
  /** the hard limits in effect, after the project's ceilings have been applied */
  limits?: {
    /** processor time; 1000 is one processor. Needs cgroups on the node */
    cpu_millis?: number;
    /** bytes read and written per second, on the sandbox's disk and volumes together */
    disk_bytes_per_s?: number;
    /** read and write requests per second, on the sandbox's disk and volumes together */
    disk_iops?: number;
    /** bytes per second through the sandbox's network card, in each direction */
    network_bytes_per_s?: number;
    [field: string]: unknown;
  };
  /** the limits that the sandbox asked for; present while a ceiling of its project lowers `limits` */
  requested_limits?: {
    /** processor time; 1000 is one processor. Needs cgroups on the node */
    cpu_millis?: number;
    /** bytes read and written per second, on the sandbox's disk and volumes together */
    disk_bytes_per_s?: number;
    /** read and write requests per second, on the sandbox's disk and volumes together */
    disk_iops?: number;
    /** bytes per second through the sandbox's network card, in each direction */
    network_bytes_per_s?: number;
    [field: string]: unknown;
  };
  /** the project's network rules and ceilings, as the sandbox's node has applied them */
  project_policy?: {
    /** rules that a destination must pass besides each guest's own rules; null: no rules */
    network?: {
      /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
      allow_internet_access?: boolean;
      /** addresses, networks and domains that may be reached, whatever deny_out says */
      allow_out?: Array<string>;
      /** addresses and networks that can't be reached */
      deny_out?: Array<string>;
    } | null;
    /** highest disk_bytes_per_s of each of the project's guests; null: no ceiling */
    max_disk_bytes_per_s?: number | null;
    /** highest disk_iops of each of the project's guests; null: no ceiling */
    max_disk_iops?: number | null;
    /** highest network_bytes_per_s of each of the project's guests; null: no ceiling */
    max_network_bytes_per_s?: number | null;
    [field: string]: unknown;
  };
  memory_mib?: number;
  /** largest number of processors that a resize can reach */
  max_cpu_count?: number;
  /** largest memory size that a resize can reach */
  max_memory_mib?: number;
  /** address range of the network between the guest and its host; absent for 10.0.2.0/24 */
  guest_subnet?: string;
  /** how far the guest's clock was ahead of the host's clock before the last correction */
  clock_offset_ms?: number;
  /** the rules and the proxy that were removed; absent if the node cannot tell */
  removed?: {
    /** the first rule that matches decides; a request without a match is allowed */
    rules?: Array<{
      /** name in the request log; default: the rule's position */
      name?: string;
      action: "allow" | "deny";
      /** default: all hosts */
      host?: string;
      scheme?: "http" | "https";
      /** default: all methods */
      methods?: Array<string>;
      /** * stands for any characters, also for /; default: all paths */
      path?: string;
      /** headers to set in HTTPS requests; a value may contain ${secrets.NAME}. Responses of the API hide the values */
      headers?: Record<string, string>;
      /** values that are masked in responses, as secrets are */
      hidden_values?: Array<string>;
    }>;
    /** upstream proxy for all TCP connections that the network rules allow */
    proxy?: {
      url: string;
      /** connects to the proxy by TLS, as https:// does */
      tls?: {
        ca?: string;
        server_name?: string;
      };
    };
  };
  [field: string]: unknown;
};

export type Cluster = {
  clustered: boolean;
  /** for a node with a cluster secret that is in no cluster yet: what it waits for */
  waiting_for?: string;
  cluster_id: string;
  node_id: string;
  peer_id: string;
  addresses: Array<string>;
  state_hash: string;
  quorum: {
    available: boolean;
    note: string;
    number: number;
    voters: Array<string>;
    alive: Array<string>;
    changing: boolean;
  };
  members: Array<{
    node_id: string;
    peer_id: string;
    addresses: Array<string>;
    joined_at: string;
    drained: boolean;
    /** set once the member has been down for a while */
    down_since?: string;
    /** set once the member has been down for a day; when it returns, it empties its catalog and joins again */
    suspended_at?: string;
    self: boolean;
    voter: boolean;
    liveness: "alive" | "suspect" | "dead";
    liveness_since: string;
    connected: boolean;
    wanted: number;
    ready: number;
    coverage_pct: number;
    warm: boolean;
    in_sync: boolean | null;
    compared_at?: string;
    lag_ms?: number;
    leads: number;
    version: string;
    [field: string]: unknown;
  }>;
  guests?: {
    groups: Array<{
      /** nodes that can run each other's newly booted guests */
      nodes: Array<string>;
      /** nodes that cannot run this group's guests; all other nodes can */
      refused_by: Array<{
        nodes: Array<string>;
        reason: string;
      }>;
    }>;
    /** the best value of guest_cpu that all nodes support */
    best_guest_cpu?: string;
  };
  leaders: Array<{
    template_id: string;
    node_id: string;
    epoch: number;
    since: string;
    valid: boolean;
  }>;
  sessions: Array<{
    node_id: string;
    incarnation: number;
    beat: number;
    term_ms: number;
    ended: boolean;
    [field: string]: unknown;
  }>;
  divergence: Array<{
    node_id: string;
    since: string;
    count: number;
    entries: Array<{
      owner: string;
      kind: string;
      id: string;
      here: number;
      there: number;
    }>;
  }>;
  warnings: Array<{
    code: string;
    node_id: string;
    detail: string;
    advice: string;
    since: string;
  }>;
  /** reports of the data that was lost with members, oldest first; each is kept for a week, or until it is acknowledged */
  losses?: Array<LossReport>;
  tokens: Array<{
    token_id: string;
    created_at: string;
    expires_at: string;
    uses_left: number;
    revoked_at?: string;
    [field: string]: unknown;
  }>;
  messages: Record<string, number>;
};

export type CommitTemplateRequest = {
  request_id?: string | undefined;
  sandbox_id: string;
  /** name that can be used instead of the id; a name points to its newest successful build */
  display_name?: string | undefined;
  /** tags that move to the template when it is READY */
  tags?: ReadonlyArray<string> | undefined;
  labels?: Record<string, string> | undefined;
  distribution_scope?: ReadonlyArray<string> | undefined;
  /** filesystem saves only the root disk, without memory, and so also works for a sandbox with volumes */
  mode?: "full" | "filesystem" | undefined;
  /** needs the mode filesystem; in that mode, the default is the setting of the sandbox's template */
  on_demand?: boolean | undefined;
  /** with on_demand: number of nodes that store the whole image; default: 2 */
  copies?: number | undefined;
  /** delete the template after it has had no sandbox on any node for this many seconds */
  expire_after_s?: number | undefined;
  /** create request for the new template's sandboxes; overrides the request of the committed sandbox */
  create_request?: {
    request_id?: string | undefined;
    template_id?: string | undefined;
    preferred_node_id?: string | undefined;
    instance_type?: string | undefined;
    network_type?: string | undefined;
    /** architecture of the guest; a template without this field is amd64 */
    architecture?: string | undefined;
    runtime_handler?: string | undefined;
    namespace?: string | undefined;
    annotations?: Record<string, string> | undefined;
    labels?: Record<string, string> | undefined;
    distribution_scope?: ReadonlyArray<string> | undefined;
    limits?: {
      /** processor time; 1000 is one processor. Needs cgroups on the node */
      cpu_millis?: number | undefined;
      /** bytes read and written per second, on the sandbox's disk and volumes together */
      disk_bytes_per_s?: number | undefined;
      /** read and write requests per second, on the sandbox's disk and volumes together */
      disk_iops?: number | undefined;
      /** bytes per second through the sandbox's network card, in each direction */
      network_bytes_per_s?: number | undefined;
      [field: string]: unknown;
    } | undefined;
    volumes?: ReadonlyArray<{
      name: string;
      [field: string]: unknown;
    }> | undefined;
    containers?: ReadonlyArray<{
      name?: string | undefined;
      image?: {
        image?: string | undefined;
        annotations?: Record<string, string> | undefined;
        [field: string]: unknown;
      } | undefined;
      command?: ReadonlyArray<string> | undefined;
      args?: ReadonlyArray<string> | undefined;
      envs?: ReadonlyArray<{
        key: string;
        value: string;
      }> | undefined;
      working_dir?: string | undefined;
      resources?: {
        cpu?: string | undefined;
        mem?: string | undefined;
        [field: string]: unknown;
      } | undefined;
      probe?: {
        port: number;
        /** path that must respond with a status from 200 to 399; without a path, any response is enough */
        path?: string | undefined;
        /** 30000 by default */
        timeout_ms?: number | undefined;
        /** 500 by default */
        period_ms?: number | undefined;
        /** 1 by default */
        success_threshold?: number | undefined;
        /** 60 by default */
        failure_threshold?: number | undefined;
      } | undefined;
      start?: {
        command?: string | undefined;
        /** command that is repeated until it exits with 0 */
        ready?: string | undefined;
        [field: string]: unknown;
      } | undefined;
      security_context?: Record<string, unknown> | undefined;
      r_limit?: {
        no_file?: number | undefined;
        [field: string]: unknown;
      } | undefined;
      [field: string]: unknown;
    } | null> | undefined;
    /** in a snapshot: the value with which the saved sandbox was started */
    disk_sync?: boolean | undefined;
    /** in a snapshot: the value with which the saved sandbox was started */
    guest?: {
      /** default: the sandbox's id */
      hostname?: string | undefined;
      domain_name?: string | undefined;
      /** MAC address of eth0 */
      mac_address?: string | undefined;
      /** added to /etc/hosts */
      hosts?: ReadonlyArray<{
        name: string;
        address: string;
      }> | undefined;
      /** name servers, which the network rules must allow */
      dns?: ReadonlyArray<string> | undefined;
      dns_search?: ReadonlyArray<string> | undefined;
      dns_options?: ReadonlyArray<string> | undefined;
      /** folders in the guest's memory */
      tmpfs?: ReadonlyArray<{
        path: string;
        /** options as for mount(8); default: noexec,nosuid,nodev */
        options?: string | undefined;
      }> | undefined;
      /** size of /dev/shm; default: half of the memory */
      shm_bytes?: number | undefined;
      /** size of the log; default: 64 MiB */
      log_bytes?: number | undefined;
      /** while the daemon is down, the command blocks instead of losing output */
      log_blocking?: boolean | undefined;
      /** mounts the root file system read-only */
      read_only?: boolean | undefined;
      /** created if missing, and writable in spite of read_only */
      writable_folders?: ReadonlyArray<string> | undefined;
      /** folders that a client serves through POST /v1/sandboxes/{id}/folder; the main command starts when they are mounted */
      folders?: ReadonlyArray<{
        path: string;
        is_file?: boolean | undefined;
        read_only?: boolean | undefined;
      }> | undefined;
      /** an empty volume gets the files and the owner that the image has at the mount's path */
      fill_volumes?: boolean | undefined;
      /** resource limits of commands; -1: no limit */
      ulimits?: ReadonlyArray<{
        name: "cpu" | "fsize" | "data" | "stack" | "core" | "rss" | "nproc" | "nofile" | "memlock" | "as" | "locks" | "sigpending" | "msgqueue" | "nice" | "rtprio" | "rttime";
        soft: number;
        hard: number;
      }> | undefined;
      /** maximum number of processes and threads of all commands together */
      pids_limit?: number | undefined;
      /** runs the main command as process 1 in a cgroup; the cgroup's limits determine the sandbox's default size */
      container?: {
        /** memory.max of the container's cgroup */
        memory_bytes?: number | undefined;
        /** cpu.max of the container's cgroup; 1000 is one processor */
        cpu_millis?: number | undefined;
        /** process 1 is an init that runs the command */
        init?: boolean | undefined;
      } | undefined;
      /** supplementary groups of commands, by name or number */
      groups?: ReadonlyArray<string> | undefined;
      sysctls?: Record<string, string> | undefined;
      [field: string]: unknown;
    } | undefined;
    /** in a snapshot: the value with which the saved sandbox was started */
    client_data?: string | undefined;
    /** in a snapshot: the secrets and HTTP rules of the saved sandbox */
    egress?: {
      /** the first rule that matches decides; a request without a match is allowed */
      rules?: ReadonlyArray<{
        /** name in the request log; default: the rule's position */
        name?: string | undefined;
        action: "allow" | "deny";
        /** default: all hosts */
        host?: string | undefined;
        scheme?: "http" | "https" | undefined;
        /** default: all methods */
        methods?: ReadonlyArray<string> | undefined;
        /** * stands for any characters, also for /; default: all paths */
        path?: string | undefined;
        /** headers to set in HTTPS requests; a value may contain ${secrets.NAME}. Responses of the API hide the values */
        headers?: Record<string, string> | undefined;
        /** values that are masked in responses, as secrets are */
        hidden_values?: ReadonlyArray<string> | undefined;
      }> | undefined;
      /** upstream proxy for all TCP connections that the network rules allow */
      proxy?: {
        url: string;
        /** connects to the proxy by TLS, as https:// does */
        tls?: {
          ca?: string | undefined;
          server_name?: string | undefined;
        } | undefined;
      } | undefined;
      /** the project that owns this object */
      project?: string | undefined;
      secrets: ReadonlyArray<{
        name: string;
        /** environment variable that gets the placeholder; default: the secret's name in capitals, with _ for dots and dashes */
        variable?: string | undefined;
        placeholder: string;
      }>;
      ports: ReadonlyArray<number>;
      certificate?: string | undefined;
      encrypted?: {
        key_id: string;
        data: string;
      } | undefined;
      is_changeable?: boolean | undefined;
      [field: string]: unknown;
    } | undefined;
    /** in a snapshot: the anonymous volumes that were saved with the sandbox */
    saved_volumes?: ReadonlyArray<{
      size_bytes: number;
      mounts: ReadonlyArray<{
        /** folder in which the sandbox sees the volume; created if necessary */
        path: string;
        read_only?: boolean | undefined;
      }>;
    }> | undefined;
    /** in a snapshot: the main command that was started in the saved sandbox */
    main_command?: {
      /** the program and its arguments */
      command: ReadonlyArray<string>;
      /** name or number, optionally with :group; default: the template's user */
      user?: string | undefined;
      /** default: the template's working directory */
      working_dir?: string | undefined;
      /** keeps the command's standard input open; otherwise the command gets no input */
      stdin?: boolean | undefined;
      /** runs the command in a terminal of this size */
      terminal?: {
        columns: number;
        rows: number;
      } | undefined;
      /** signal that a stop sends first; default: SIGTERM */
      stop_signal?: number | undefined;
      /** default of grace_s in a stop */
      stop_grace_s?: number | undefined;
      health_check?: {
        /** exit code 0 means healthy */
        command: ReadonlyArray<string>;
        /** default: 30 s */
        interval_ms?: number | undefined;
        /** default: 30 s */
        timeout_ms?: number | undefined;
        /** time after the start in which failed checks do not count */
        start_period_ms?: number | undefined;
        /** interval during the start period; default: 5 s */
        start_interval_ms?: number | undefined;
        /** number of failed checks in a row after which the sandbox is unhealthy; default: 3 */
        retries?: number | undefined;
      } | undefined;
      /** holds the whole command if it is too long for the field `command` */
      long?: {
        command: ReadonlyArray<string>;
        [field: string]: unknown;
      } | undefined;
      [field: string]: unknown;
    } | undefined;
    cube_network_config?: {
      /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
      allow_internet_access?: boolean | undefined;
      /** addresses, networks and domains that may be reached, whatever deny_out says */
      allow_out?: ReadonlyArray<string> | undefined;
      /** addresses and networks that can't be reached */
      deny_out?: ReadonlyArray<string> | undefined;
    } | undefined;
    /** rule sets inherited from earlier templates; a destination must pass every set, besides cube_network_config */
    inherited_network?: ReadonlyArray<{
      /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
      allow_internet_access?: boolean | undefined;
      /** addresses, networks and domains that may be reached, whatever deny_out says */
      allow_out?: ReadonlyArray<string> | undefined;
      /** addresses and networks that can't be reached */
      deny_out?: ReadonlyArray<string> | undefined;
    }> | undefined;
    /** the gateway does not reach servers that listen only on the guest's loopback */
    hide_localhost?: boolean | undefined;
    /** in a snapshot: the value with which the saved sandbox was started */
    default_network?: boolean | undefined;
    /** in a snapshot: the saved sandbox's own rules, if that sandbox was cut off from the outside */
    suspended_network?: {
      /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
      allow_internet_access?: boolean | undefined;
      /** addresses, networks and domains that may be reached, whatever deny_out says */
      allow_out?: ReadonlyArray<string> | undefined;
      /** addresses and networks that can't be reached */
      deny_out?: ReadonlyArray<string> | undefined;
    } | undefined;
    /** a token with the role `use` has set cube_network_config, so that role may also change it in this sandbox */
    network_narrowed?: boolean | undefined;
    [field: string]: unknown;
  } | undefined;
  /** accepted and ignored: clients poll the job instead */
  wait?: boolean | undefined;
};

export type CompatMatrix = {
  summary: {
    stale_templates: number;
    /** stale snapshots of sandboxes, which cannot be rebuilt; absent when there are none */
    stale_snapshots?: number;
    stale_replicas: number;
    /** nodes with a stale replica */
    affected_nodes: number;
    missing_replicas: number;
    unknown_replicas: number;
  };
  templates: Array<{
    template_id: string;
    instance_type: string;
    kind: "template" | "snapshot";
    display_name: string;
    /** for a snapshot: the sandbox that was saved; a rebuild would lose that sandbox's memory */
    origin_sandbox_id: string;
    overall: "OK" | "STALE" | "UNKNOWN" | "MISSING";
    nodes: Array<{
      node_id: string;
      node_ip: string;
      healthy: boolean;
      compat_status: "OK" | "STALE" | "UNKNOWN" | "MISSING";
      compat_policy: "STRICT" | "GUEST_ONLY";
      bound_guest_image_version: string;
      current_guest_image_version: string;
      bound_agent_version: string;
      current_agent_version: string;
      bound_kernel_version: string;
      current_kernel_version: string;
      deltas: Array<{
        /** guest_image, agent, kernel, or the name of a version that the driver reports */
        component: string;
        bound: string;
        current: string;
        /** this difference alone makes the replica stale */
        is_stale: boolean;
      }>;
    }>;
  }>;
  next_token?: string;
};

export type CompatPreview = {
  /** blank: each node keeps its current version */
  guest_image_version: string;
  agent_version: string;
  kernel_version: string;
  versions_extra: Record<string, string>;
  summary: {
    /** templates with a replica that would become stale */
    templates: number;
    replicas: number;
    nodes: number;
    /** templates that could no longer start on any node */
    unusable_templates: number;
    /** replicas that are stale now and would stay stale */
    already_stale: number;
    /** replicas that are stale now and would become usable again */
    healed: number;
    /** replicas whose versions are not known */
    unknown: number;
  };
  templates: Array<{
    template_id: string;
    display_name: string;
    /** nodes on which the template's replica would become stale */
    nodes: Array<string>;
    is_unusable: boolean;
  }>;
  nodes: Array<{
    node_id: string;
    replicas: number;
  }>;
  notes: Array<string>;
};

export type CompatScan = {
  nodes: Array<{
    node_id: string;
    /** false: the node is down, so the scan could not update its replicas */
    healthy: boolean;
    /** READY replicas that were checked */
    scanned: number;
    /** replicas whose status changed */
    changed: number;
    stale: number;
    unknown: number;
  }>;
};

export type ConnectRequest = {
  /** address of any other member: host, host:port (7331 when left out), [ipv6]:port, multiaddr */
  address: string;
};

export type Connected = {
  node_id: string;
};

export type CreateAccessTokenRequest = {
  /** name in lists and in the audit trail */
  name?: string | undefined;
  /** each role includes the roles before it: read, use, write, admin */
  role: "read" | "use" | "write" | "admin";
  /** limits the token to what this project owns */
  project?: string | undefined;
  /** for the role `use`: templates that the token may run, by id, name or tag; default: all */
  templates?: ReadonlyArray<string> | undefined;
  /** seconds until the token expires; default: never */
  ttl_seconds?: number | undefined;
  /** makes a token in the form that E2B's SDKs accept */
  e2b?: boolean | undefined;
};

export type CreateFromImageRequest = {
  request_id?: string | undefined;
  source_image_ref: string;
  registry_username?: string | undefined;
  registry_password?: string | undefined;
  /** accepted and ignored: the template always gets a new id */
  template_id?: string | undefined;
  /** name that can be used instead of the id; a name points to its newest successful build */
  display_name?: string | undefined;
  instance_type?: string | undefined;
  network_type?: string | undefined;
  cube_network_config?: {
    /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
    allow_internet_access?: boolean | undefined;
    /** addresses, networks and domains that may be reached, whatever deny_out says */
    allow_out?: ReadonlyArray<string> | undefined;
    /** addresses and networks that can't be reached */
    deny_out?: ReadonlyArray<string> | undefined;
  } | undefined;
  writable_layer_size: string;
  exposed_ports?: ReadonlyArray<number> | undefined;
  distribution_scope?: ReadonlyArray<string> | undefined;
  /** converts only this architecture, such as linux/arm64; default: the architectures of the nodes */
  platform?: string | undefined;
  /** only some nodes store the whole image; other nodes fetch the chunks that their sandboxes read */
  on_demand?: boolean | undefined;
  /** with on_demand: number of nodes that store the whole image; default: 2 */
  copies?: number | undefined;
  /** delete the template after it has had no sandbox on any node for this many seconds */
  expire_after_s?: number | undefined;
  container_overrides?: {
    command?: ReadonlyArray<string> | undefined;
    args?: ReadonlyArray<string> | undefined;
    working_dir?: string | undefined;
    envs?: ReadonlyArray<{
      key: string;
      value: string;
    }> | undefined;
    dns_config?: {
      servers?: ReadonlyArray<string> | undefined;
      searches?: ReadonlyArray<string> | undefined;
      options?: ReadonlyArray<string> | undefined;
    } | undefined;
    resources?: {
      cpu?: string | undefined;
      mem?: string | undefined;
      limit?: Record<string, string> | undefined;
    } | undefined;
    security_context?: Record<string, unknown> | undefined;
    probe?: {
      port: number;
      /** path that must respond with a status from 200 to 399; without a path, any response is enough */
      path?: string | undefined;
      /** 30000 by default */
      timeout_ms?: number | undefined;
      /** 500 by default */
      period_ms?: number | undefined;
      /** 1 by default */
      success_threshold?: number | undefined;
      /** 60 by default */
      failure_threshold?: number | undefined;
    } | undefined;
    annotations?: Record<string, string> | undefined;
    volume_mounts?: ReadonlyArray<{
      name: string;
      mount_path: string;
      read_only?: boolean | undefined;
    }> | undefined;
    r_limit?: {
      no_file: number;
    } | undefined;
  } | undefined;
  labels?: Record<string, string> | undefined;
  /** accepted and ignored: clients poll the job instead */
  wait?: boolean | undefined;
  with_cube_ca?: boolean | undefined;
  enable_ivshmem?: boolean | undefined;
};

export type CreateJoinTokenRequest = {
  /** 3600 by default */
  ttl_seconds?: number | undefined;
  /** 1 by default */
  uses?: number | undefined;
};

export type CreateNetworkRequest = {
  name: string;
  /** default: a free /24 of 10.88.0.0/13 */
  subnet?: string | undefined;
  /** the part of `subnet` for members that choose no address */
  ip_range?: string | undefined;
  /** the address from which clients of published ports appear to come; default: the subnet's first address */
  gateway?: string | undefined;
  /** addresses that no member gets; the keys are names of your choice */
  reserved?: Record<string, string> | undefined;
  /** default: 65000 */
  mtu?: number | undefined;
  client_data?: string | undefined;
  /** a sandbox that starts only in internal networks reaches nothing outside them */
  internal?: boolean | undefined;
  /** the client program that manages the object; this grants no access */
  owner?: {
    /** such as docker or mcp */
    client: string;
    /** tells instances of that client apart */
    id?: string | undefined;
  } | undefined;
  labels?: Record<string, string> | undefined;
};

export type CreateProjectRequest = {
  /** sandboxes that run at once in the cluster; null: no limit */
  max_sandboxes?: number | null | undefined;
  /** sum of the memory sizes of the project's running sandboxes; null: no limit */
  max_memory_mib?: number | null | undefined;
  /** sum of the processors of the project's running sandboxes; null: no limit */
  max_cpus?: number | null | undefined;
  /** size of the project's sandboxes, checkpoints, snapshots, volumes, templates, uploads and builds; null: no limit */
  max_disk_bytes?: number | null | undefined;
  /** time that one sandbox may run, over all its resumes; null: no limit */
  max_lifetime_s?: number | null | undefined;
  /** time after which a paused sandbox is deleted; null: no limit */
  max_paused_s?: number | null | undefined;
  /** number of private networks; null: no limit */
  max_networks?: number | null | undefined;
  /** starts, copies and resumes within any 60 seconds; null: no limit */
  max_starts_per_minute?: number | null | undefined;
  /** changes of the rules that a destination must pass besides each guest's own rules; null: no rules */
  network?: NetworkConfig | null | undefined;
  /** highest disk_bytes_per_s of each of the project's guests; null: no ceiling */
  max_disk_bytes_per_s?: number | null | undefined;
  /** highest disk_iops of each of the project's guests; null: no ceiling */
  max_disk_iops?: number | null | undefined;
  /** highest network_bytes_per_s of each of the project's guests; null: no ceiling */
  max_network_bytes_per_s?: number | null | undefined;
  /** default of sleep_after_s for new sandboxes; 0: they never sleep; null: no default */
  sleep_after_s?: number | null | undefined;
  /** default of durable for new sandboxes; null: no default */
  durable?: boolean | null | undefined;
  /** default of checkpoint_every_s for new durable sandboxes; null: no default */
  checkpoint_every_s?: number | null | undefined;
  /** folders on the hosts in which the project's tokens may name local images; default: none */
  image_paths?: ReadonlyArray<string> | undefined;
  /** private and denied addresses that the project's pulls and webhooks may reach: HOST, HOST:PORT or CIDR; default: none */
  private_addresses?: ReadonlyArray<string> | undefined;
  /** registries for which the project's pulls use the nodes' saved logins; default: none */
  registry_logins?: ReadonlyArray<string> | undefined;
  name: string;
};

export type CreateSecretRequest = {
  name: string;
  value: string;
  /** the only hosts that get the value. If the list is empty, the value goes only to the hosts of HTTP rules in which a caller with the role `write` names the secret */
  hosts: ReadonlyArray<string>;
  /** rules for each request that would get the secret's value, whatever the sandbox's own rules allow. The first match decides, and a request without a match is allowed */
  rules?: ReadonlyArray<{
    action: "allow" | "deny";
    /** default: all hosts */
    host?: string | undefined;
    scheme?: "http" | "https" | undefined;
    /** default: all methods */
    methods?: ReadonlyArray<string> | undefined;
    /** * stands for any characters, also for /; default: all paths */
    path?: string | undefined;
  }> | undefined;
  labels?: Record<string, string> | undefined;
};

export type CreateSnapshotRequest = {
  request_id?: string | undefined;
  display_name?: string | undefined;
  /** filesystem leaves out the memory, so sandboxes from the snapshot have none of the original's processes */
  mode?: "full" | "filesystem" | undefined;
  /** number of nodes that store the snapshot, including the sandbox's node; a lost copy is replaced */
  copies?: number | undefined;
  /** the snapshot is deleted after no sandbox on any node has used it for this many seconds */
  expire_after_s?: number | undefined;
  /** the client program that manages the object; this grants no access */
  owner?: {
    /** such as docker or mcp */
    client: string;
    /** tells instances of that client apart */
    id?: string | undefined;
  } | undefined;
};

export type CreateTemplateRequest = {
  request_id?: string | undefined;
  template_id?: string | undefined;
  preferred_node_id?: string | undefined;
  instance_type?: string | undefined;
  network_type?: string | undefined;
  /** architecture of the guest; a template without this field is amd64 */
  architecture?: string | undefined;
  runtime_handler?: string | undefined;
  namespace?: string | undefined;
  annotations?: Record<string, string> | undefined;
  labels?: Record<string, string> | undefined;
  distribution_scope?: ReadonlyArray<string> | undefined;
  limits?: {
    /** processor time; 1000 is one processor. Needs cgroups on the node */
    cpu_millis?: number | undefined;
    /** bytes read and written per second, on the sandbox's disk and volumes together */
    disk_bytes_per_s?: number | undefined;
    /** read and write requests per second, on the sandbox's disk and volumes together */
    disk_iops?: number | undefined;
    /** bytes per second through the sandbox's network card, in each direction */
    network_bytes_per_s?: number | undefined;
    [field: string]: unknown;
  } | undefined;
  volumes?: ReadonlyArray<{
    name: string;
    [field: string]: unknown;
  }> | undefined;
  containers?: ReadonlyArray<{
    name?: string | undefined;
    image?: {
      image?: string | undefined;
      annotations?: Record<string, string> | undefined;
      [field: string]: unknown;
    } | undefined;
    command?: ReadonlyArray<string> | undefined;
    args?: ReadonlyArray<string> | undefined;
    envs?: ReadonlyArray<{
      key: string;
      value: string;
    }> | undefined;
    working_dir?: string | undefined;
    resources?: {
      cpu?: string | undefined;
      mem?: string | undefined;
      [field: string]: unknown;
    } | undefined;
    probe?: {
      port: number;
      /** path that must respond with a status from 200 to 399; without a path, any response is enough */
      path?: string | undefined;
      /** 30000 by default */
      timeout_ms?: number | undefined;
      /** 500 by default */
      period_ms?: number | undefined;
      /** 1 by default */
      success_threshold?: number | undefined;
      /** 60 by default */
      failure_threshold?: number | undefined;
    } | undefined;
    start?: {
      command?: string | undefined;
      /** command that is repeated until it exits with 0 */
      ready?: string | undefined;
      [field: string]: unknown;
    } | undefined;
    security_context?: Record<string, unknown> | undefined;
    r_limit?: {
      no_file?: number | undefined;
      [field: string]: unknown;
    } | undefined;
    [field: string]: unknown;
  } | null> | undefined;
  /** in a snapshot: the value with which the saved sandbox was started */
  disk_sync?: boolean | undefined;
  /** in a snapshot: the value with which the saved sandbox was started */
  guest?: {
    /** default: the sandbox's id */
    hostname?: string | undefined;
    domain_name?: string | undefined;
    /** MAC address of eth0 */
    mac_address?: string | undefined;
    /** added to /etc/hosts */
    hosts?: ReadonlyArray<{
      name: string;
      address: string;
    }> | undefined;
    /** name servers, which the network rules must allow */
    dns?: ReadonlyArray<string> | undefined;
    dns_search?: ReadonlyArray<string> | undefined;
    dns_options?: ReadonlyArray<string> | undefined;
    /** folders in the guest's memory */
    tmpfs?: ReadonlyArray<{
      path: string;
      /** options as for mount(8); default: noexec,nosuid,nodev */
      options?: string | undefined;
    }> | undefined;
    /** size of /dev/shm; default: half of the memory */
    shm_bytes?: number | undefined;
    /** size of the log; default: 64 MiB */
    log_bytes?: number | undefined;
    /** while the daemon is down, the command blocks instead of losing output */
    log_blocking?: boolean | undefined;
    /** mounts the root file system read-only */
    read_only?: boolean | undefined;
    /** created if missing, and writable in spite of read_only */
    writable_folders?: ReadonlyArray<string> | undefined;
    /** folders that a client serves through POST /v1/sandboxes/{id}/folder; the main command starts when they are mounted */
    folders?: ReadonlyArray<{
      path: string;
      is_file?: boolean | undefined;
      read_only?: boolean | undefined;
    }> | undefined;
    /** an empty volume gets the files and the owner that the image has at the mount's path */
    fill_volumes?: boolean | undefined;
    /** resource limits of commands; -1: no limit */
    ulimits?: ReadonlyArray<{
      name: "cpu" | "fsize" | "data" | "stack" | "core" | "rss" | "nproc" | "nofile" | "memlock" | "as" | "locks" | "sigpending" | "msgqueue" | "nice" | "rtprio" | "rttime";
      soft: number;
      hard: number;
    }> | undefined;
    /** maximum number of processes and threads of all commands together */
    pids_limit?: number | undefined;
    /** runs the main command as process 1 in a cgroup; the cgroup's limits determine the sandbox's default size */
    container?: {
      /** memory.max of the container's cgroup */
      memory_bytes?: number | undefined;
      /** cpu.max of the container's cgroup; 1000 is one processor */
      cpu_millis?: number | undefined;
      /** process 1 is an init that runs the command */
      init?: boolean | undefined;
    } | undefined;
    /** supplementary groups of commands, by name or number */
    groups?: ReadonlyArray<string> | undefined;
    sysctls?: Record<string, string> | undefined;
    [field: string]: unknown;
  } | undefined;
  /** in a snapshot: the value with which the saved sandbox was started */
  client_data?: string | undefined;
  /** in a snapshot: the secrets and HTTP rules of the saved sandbox */
  egress?: {
    /** the first rule that matches decides; a request without a match is allowed */
    rules?: ReadonlyArray<{
      /** name in the request log; default: the rule's position */
      name?: string | undefined;
      action: "allow" | "deny";
      /** default: all hosts */
      host?: string | undefined;
      scheme?: "http" | "https" | undefined;
      /** default: all methods */
      methods?: ReadonlyArray<string> | undefined;
      /** * stands for any characters, also for /; default: all paths */
      path?: string | undefined;
      /** headers to set in HTTPS requests; a value may contain ${secrets.NAME}. Responses of the API hide the values */
      headers?: Record<string, string> | undefined;
      /** values that are masked in responses, as secrets are */
      hidden_values?: ReadonlyArray<string> | undefined;
    }> | undefined;
    /** upstream proxy for all TCP connections that the network rules allow */
    proxy?: {
      url: string;
      /** connects to the proxy by TLS, as https:// does */
      tls?: {
        ca?: string | undefined;
        server_name?: string | undefined;
      } | undefined;
    } | undefined;
    /** the project that owns this object */
    project?: string | undefined;
    secrets: ReadonlyArray<{
      name: string;
      /** environment variable that gets the placeholder; default: the secret's name in capitals, with _ for dots and dashes */
      variable?: string | undefined;
      placeholder: string;
    }>;
    ports: ReadonlyArray<number>;
    certificate?: string | undefined;
    encrypted?: {
      key_id: string;
      data: string;
    } | undefined;
    is_changeable?: boolean | undefined;
    [field: string]: unknown;
  } | undefined;
  /** in a snapshot: the anonymous volumes that were saved with the sandbox */
  saved_volumes?: ReadonlyArray<{
    size_bytes: number;
    mounts: ReadonlyArray<{
      /** folder in which the sandbox sees the volume; created if necessary */
      path: string;
      read_only?: boolean | undefined;
    }>;
  }> | undefined;
  /** in a snapshot: the main command that was started in the saved sandbox */
  main_command?: {
    /** the program and its arguments */
    command: ReadonlyArray<string>;
    /** name or number, optionally with :group; default: the template's user */
    user?: string | undefined;
    /** default: the template's working directory */
    working_dir?: string | undefined;
    /** keeps the command's standard input open; otherwise the command gets no input */
    stdin?: boolean | undefined;
    /** runs the command in a terminal of this size */
    terminal?: {
      columns: number;
      rows: number;
    } | undefined;
    /** signal that a stop sends first; default: SIGTERM */
    stop_signal?: number | undefined;
    /** default of grace_s in a stop */
    stop_grace_s?: number | undefined;
    health_check?: {
      /** exit code 0 means healthy */
      command: ReadonlyArray<string>;
      /** default: 30 s */
      interval_ms?: number | undefined;
      /** default: 30 s */
      timeout_ms?: number | undefined;
      /** time after the start in which failed checks do not count */
      start_period_ms?: number | undefined;
      /** interval during the start period; default: 5 s */
      start_interval_ms?: number | undefined;
      /** number of failed checks in a row after which the sandbox is unhealthy; default: 3 */
      retries?: number | undefined;
    } | undefined;
    /** holds the whole command if it is too long for the field `command` */
    long?: {
      command: ReadonlyArray<string>;
      [field: string]: unknown;
    } | undefined;
    [field: string]: unknown;
  } | undefined;
  cube_network_config?: {
    /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
    allow_internet_access?: boolean | undefined;
    /** addresses, networks and domains that may be reached, whatever deny_out says */
    allow_out?: ReadonlyArray<string> | undefined;
    /** addresses and networks that can't be reached */
    deny_out?: ReadonlyArray<string> | undefined;
  } | undefined;
  /** rule sets inherited from earlier templates; a destination must pass every set, besides cube_network_config */
  inherited_network?: ReadonlyArray<{
    /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
    allow_internet_access?: boolean | undefined;
    /** addresses, networks and domains that may be reached, whatever deny_out says */
    allow_out?: ReadonlyArray<string> | undefined;
    /** addresses and networks that can't be reached */
    deny_out?: ReadonlyArray<string> | undefined;
  }> | undefined;
  /** the gateway does not reach servers that listen only on the guest's loopback */
  hide_localhost?: boolean | undefined;
  /** in a snapshot: the value with which the saved sandbox was started */
  default_network?: boolean | undefined;
  /** in a snapshot: the saved sandbox's own rules, if that sandbox was cut off from the outside */
  suspended_network?: {
    /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
    allow_internet_access?: boolean | undefined;
    /** addresses, networks and domains that may be reached, whatever deny_out says */
    allow_out?: ReadonlyArray<string> | undefined;
    /** addresses and networks that can't be reached */
    deny_out?: ReadonlyArray<string> | undefined;
  } | undefined;
  /** a token with the role `use` has set cube_network_config, so that role may also change it in this sandbox */
  network_narrowed?: boolean | undefined;
  /** name that can be used instead of the id */
  display_name?: string | undefined;
  [field: string]: unknown;
};

export type CreateVolumeRequest = {
  name: string;
  /** maximum size; the volume takes space only as it is filled. Default: 10 GiB, or half of the project's free disk quota if that is below 11 GiB */
  size_bytes?: number | undefined;
  /** number of nodes that store the volume, including its own node; with more than 1, the volume survives the loss of its node */
  copies?: number | undefined;
  labels?: Record<string, string> | undefined;
  /** the client program that manages the object; this grants no access */
  owner?: {
    /** such as docker or mcp */
    client: string;
    /** tells instances of that client apart */
    id?: string | undefined;
  } | undefined;
  /** the client's own data; not for secrets */
  client_data?: string | undefined;
  /** VOLUME:SNAPSHOT to copy. The new volume is created on that volume's node, and the snapshot's size is its default and minimum size */
  from?: string | undefined;
  /** id of the volume's node, or self; any: the node with the most free disk space. Default: the node that gets the request, or another node if that node takes no volumes */
  node?: string | undefined;
};

export type CreateVolumeSnapshotRequest = {
  /** unique within the volume; default: snapshot-N */
  name?: string | undefined;
};

export type CreateWebhookRequest = {
  /** URL that receives the events; responses show only its origin, because the rest may be secret */
  url: string;
  /** types of events, or groups such as sandbox.*; default: all */
  events?: ReadonlyArray<string> | undefined;
  /** secret that signs the events; default: a generated secret */
  secret?: string | undefined;
  /** attempts until an event is dropped; default: 36, which take about a day */
  attempts?: number | undefined;
  name: string;
};

export type CreatedAccessToken = {
  token_id: string;
  name: string;
  role: "read" | "use" | "write" | "admin";
  /** the token sees only what this project owns */
  project?: string;
  templates?: Array<string>;
  created_at: string;
  created_by: string;
  expires_at?: string;
  revoked_at?: string;
  revoked_by?: string;
  last_used_at?: string;
  state: "active" | "expired" | "revoked";
  /** the secret, shown only here */
  token: string;
  /** effects of the cluster's first token */
  note?: string;
  [field: string]: unknown;
};

export type CreatedJoinToken = {
  token_id: string;
  token: string;
  expires_at: string;
  uses_left: number;
};

export type CreatedWebhook = {
  /** operators see a project's webhook as PROJECT/NAME */
  name: string;
  /** the project that owns this object */
  project?: string;
  events: Array<string>;
  attempts: number;
  created_at: string;
  created_by: string;
  /** protocol, host and port of the webhook's URL */
  origin: string;
  /** shown only here, and only if the request named no secret */
  secret?: string;
};

export type DeliverSnapshotRequest = {
  request_id?: string | undefined;
  /** ids or addresses of nodes, or ALL: every node that can run the snapshot */
  nodes: "ALL" | ReadonlyArray<string>;
  /** also delivers to nodes that cannot run the saved memory, and can only boot the snapshot's disk */
  boot?: boolean | undefined;
};

export type EgressChange = {
  /** a deny rule is put first; an allow rule is put before the first rule that covers its requests, or else last */
  add_rules?: ReadonlyArray<{
    /** name in the request log; default: the rule's position */
    name?: string | undefined;
    action: "allow" | "deny";
    /** default: all hosts */
    host?: string | undefined;
    scheme?: "http" | "https" | undefined;
    /** default: all methods */
    methods?: ReadonlyArray<string> | undefined;
    /** * stands for any characters, also for /; default: all paths */
    path?: string | undefined;
    /** headers to set in HTTPS requests; a value may contain ${secrets.NAME}. Responses of the API hide the values */
    headers?: Record<string, string> | undefined;
    /** values that are masked in responses, as secrets are */
    hidden_values?: ReadonlyArray<string> | undefined;
  }> | undefined;
  /** rules to remove, each by its name or by its text, such as `deny POST api.example.com/v1/*` */
  remove_rules?: ReadonlyArray<string> | undefined;
  /** null removes the proxy */
  proxy?: {
    url: string;
    /** connects to the proxy by TLS, as https:// does */
    tls?: {
      ca?: string | undefined;
      server_name?: string | undefined;
    } | undefined;
  } | null | undefined;
};

export type EgressRules = {
  /** put before the present rules, which stay unless a new rule covers them. The first rule that matches decides; a request without a match is allowed */
  rules?: ReadonlyArray<{
    /** name in the request log; default: the rule's position */
    name?: string | undefined;
    action: "allow" | "deny";
    /** default: all hosts */
    host?: string | undefined;
    scheme?: "http" | "https" | undefined;
    /** default: all methods */
    methods?: ReadonlyArray<string> | undefined;
    /** * stands for any characters, also for /; default: all paths */
    path?: string | undefined;
    /** headers to set in HTTPS requests; a value may contain ${secrets.NAME}. Responses of the API hide the values */
    headers?: Record<string, string> | undefined;
    /** values that are masked in responses, as secrets are */
    hidden_values?: ReadonlyArray<string> | undefined;
  }> | undefined;
  /** upstream proxy for all TCP connections that the network rules allow */
  proxy?: {
    url: string;
    /** connects to the proxy by TLS, as https:// does */
    tls?: {
      ca?: string | undefined;
      server_name?: string | undefined;
    } | undefined;
  } | undefined;
  /** true first removes the present rules and the proxy */
  replace?: boolean | undefined;
};

export type FileChange = {
  /** a rename is reported as moved_away and created; changed means a new mode, owner or time */
  type: "created" | "written" | "removed" | "moved_away" | "changed";
  /** relative to the watched folder */
  path: string;
};

export type FileWatchEvent = {
  change?: FileChange;
  error?: {
    code: string;
    detail: string;
  };
};

export type Finding = {
  /** what was checked, such as disk or quorum; may occur several times */
  check: string;
  result: "ok" | "warn" | "fail";
  detail: string;
  /** how to fix the problem */
  fix?: string;
};

export type ForkNetworkRequest = {
  /** default: 1 */
  count?: number | undefined;
};

export type ForkSandboxRequest = {
  /** number of copies; default 1 */
  count?: number | undefined;
  /** timeout of each copy; default: the original's timeout */
  timeout_s?: number | undefined;
  /** added to the original's labels */
  labels?: Record<string, string> | undefined;
  /** the caller serves the original's host folders to each copy */
  serves_folders?: boolean | undefined;
};

export type ForkedSandbox = {
  sandbox?: Sandbox;
  error?: {
    code: string;
    detail: string;
  };
};

export type GcReport = {
  dry_run: boolean;
  in_touch: boolean;
  held_back?: string;
  /** space of deleted files that was freed in sandboxes and volumes; absent if none */
  trimmed_bytes?: number;
  items: Array<{
    artifact_id: string;
    status: "PENDING" | "BUILDING" | "READY" | "FAILED" | "CLEANUP_PENDING" | "ORPHANED";
    step: "none" | "grace" | "renew" | "orphan" | "release" | "lost" | "forget";
    why: string;
    due_at: string;
    nodes: Array<{
      node_id: string;
      bytes: number;
    }>;
    error?: string;
  }>;
  nodes: Array<{
    node_id: string;
    artifacts: number;
    bytes: number;
  }>;
  bytes: number;
  orphans: Array<{
    node_id: string;
    folder: string;
    name: string;
    bytes: number;
    changed_at: string;
    due_at: string;
    kept?: string;
    removed: boolean;
    error?: string;
  }>;
  unusable?: Array<{
    node_id: string;
    what: string;
    name: string;
    reason: string;
    advice: string;
  }>;
  evictions: Array<{
    node_id: string;
    artifact_id: string;
    bytes: number;
    kind: "unreferenced" | "spare";
    why: string;
  }>;
  unanswered: Array<{
    node_id: string;
    reason: string;
  }>;
};

export type History = {
  /** start of the range, in seconds since the epoch */
  since: number;
  /** end of the range, which is the start of the current point */
  until: number;
  /** time that each point covers */
  step_s: number;
  /** oldest first; an interval without a measurement has no point */
  points: Array<{
    /** running sandboxes */
    sandboxes: number | null;
    /** busy processors */
    cpus_used: number | null;
    /** processors of the hosts, or of the sandboxes */
    cpus_total: number | null;
    /** on the hosts; memory that sandboxes share is divided among them */
    memory_used_bytes: number | null;
    /** memory of the hosts, or sizes of the sandboxes */
    memory_total_bytes: number | null;
    /** space used on the hosts' data disks, or by the running sandboxes' own files */
    disk_used_bytes: number | null;
    /** size of the hosts' data disks; null for projects and sandboxes */
    disk_total_bytes: number | null;
    /** start of the point's interval, in seconds since the epoch */
    at: number;
  }>;
  /** nodes that are left out, because they did not respond */
  unanswered: Array<{
    node_id: string;
    reason: string;
  }>;
};

export type Image = {
  template_id: string;
  /** the image's names, as normalised references */
  names: Array<string>;
  /** REPOSITORY@DIGEST, if the image came from a registry */
  source?: string;
  /** the id and the layers that docker's clients see for a loaded image */
  identity?: {
    id: string;
    layers: Array<string>;
    /** the id comes from a saved archive, and is not the digest of the image's configuration */
    unverified?: boolean;
  };
  /** after `docker commit`: the id of the container's image */
  parent?: string;
  /** the template was saved with its command running. For containers, get a template from POST /v1/images/template */
  is_booted?: boolean;
  /** digest of the image's root filesystem */
  rootfs_digest?: string;
  created_at: string;
  /** size of the image's files */
  size_bytes: number;
  /** the parts of an image that is stored in chunks, beginning with its base; parts with the same key are stored once for all images */
  parts?: Array<{
    key: string;
    bytes: number;
  }>;
  /** the image's configuration; without environment variables if the caller may not run the image */
  config: {
    architecture: string;
    os: string;
    entrypoint: Array<string>;
    cmd: Array<string>;
    env: Array<string>;
    working_dir: string;
    user: string;
    exposed_ports: Array<string>;
    labels: Record<string, string>;
    start?: {
      command?: string;
      /** command that is repeated until it exits with 0 */
      ready?: string;
      [field: string]: unknown;
    };
    health_check?: {
      /** exit code 0 means healthy */
      command: Array<string>;
      /** default: 30 s */
      interval_ms?: number;
      /** default: 30 s */
      timeout_ms?: number;
      /** time after the start in which failed checks do not count */
      start_period_ms?: number;
      /** interval during the start period; default: 5 s */
      start_interval_ms?: number;
      /** number of failed checks in a row after which the sandbox is unhealthy; default: 3 */
      retries?: number;
    };
    stop_signal?: string;
    volumes?: Array<string>;
    shell?: Array<string>;
    on_build?: Array<string>;
    [field: string]: unknown;
  };
};

export type ImageInspection = {
  /** the image's reference, normalised */
  reference: string;
  /** digest of the manifest or index that the reference names; pass it in `image_digests` of a build */
  digest: string;
  /** with as_parent: the id of the cluster's own image or template that has the name */
  template_id?: string;
  architecture?: string;
  env: Array<string>;
  user: string;
  working_dir: string;
  entrypoint: Array<string>;
  cmd: Array<string>;
  /** as in the image: `80/tcp` */
  exposed_ports?: Array<string>;
  /** value of the image's `SHELL`; empty if the image has none */
  shell: Array<string>;
  /** the image's `ONBUILD` instructions */
  on_build: Array<string>;
};

export type ImageTemplate = {
  template_id: string;
  /** the job to wait for; absent if the template is ready */
  job_id?: string;
  /** the job pulls an image again that was dropped to free space, or is damaged */
  is_pulled_again?: boolean;
  /** the template was made with the requested cpus and memory, because no node can change the size at a start. Leave both out of the start request */
  has_size?: boolean;
  /** the project's default size, to pass in the start request; present if the template's size differs */
  cpus?: string;
  /** the project's default size, to pass in the start request; present if the template's size differs */
  memory?: string;
  /** from the image's configuration */
  entrypoint: Array<string>;
  /** from the image's configuration */
  cmd: Array<string>;
  /** TCP ports that the image declares */
  exposed_ports: Array<number>;
};

export type ImageTemplateRequest = {
  /** an image reference; docker-archive:@SHA256 names an upload */
  image: string;
  /** such as linux/arm64; default: the first of the nodes' architectures that the image has */
  platform?: string | undefined;
  registry_username?: string | undefined;
  registry_password?: string | undefined;
  /** for an image that somebody else has named, such as an agent: rules, written like a sandbox's, that each request to a registry must pass. The node's denials for guests then apply too */
  pull_rules?: {
    /** addresses, networks and domains that may be reached; everything else is denied */
    allow_out?: ReadonlyArray<string> | undefined;
    http?: ReadonlyArray<{
      action: "allow" | "deny";
      /** default: all hosts */
      host?: string | undefined;
      scheme?: "http" | "https" | undefined;
      /** default: all methods */
      methods?: ReadonlyArray<string> | undefined;
      /** * stands for any characters, also for /; default: all paths */
      path?: string | undefined;
    }> | undefined;
  } | undefined;
  /** when to check the image at its source. Default: missing for a registry's image; always for a local image, except with the role `use`. An unchanged image keeps its template */
  pull?: "missing" | "always" | "never" | undefined;
  /** the id and the layers that docker's clients see for a loaded image */
  identity?: {
    id: string;
    layers: ReadonlyArray<string>;
    /** the id comes from a saved archive, and is not the digest of the image's configuration */
    unverified?: boolean | undefined;
  } | undefined;
  /** template id of one of the project's images; that image is returned without a conversion if it can still be started */
  same_as?: string | undefined;
  /** default: 10Gi */
  writable_layer_size?: string | undefined;
  /** processors of the sandbox that will be started, such as 2 */
  cpus?: string | undefined;
  /** memory of the sandbox that will be started, such as 512Mi */
  memory?: string | undefined;
};

export type Imported = {
  template_id: string;
  kind: "template" | "snapshot";
  artifact_id: string;
  outcome: "accepted" | "imported" | "present";
  job_id: string;
  signed_by: {
    node_id: string;
    cluster_id: string;
    key: string;
  };
};

export type InspectImageRequest = {
  /** an image reference; docker-archive:@SHA256 names an upload */
  image: string;
  /** such as linux/arm64; default: the first of the nodes' architectures that the image has */
  platform?: string | undefined;
  registry_username?: string | undefined;
  registry_password?: string | undefined;
  /** for an image that somebody else has named, such as an agent: rules, written like a sandbox's, that each request to a registry must pass. The node's denials for guests then apply too */
  pull_rules?: {
    /** addresses, networks and domains that may be reached; everything else is denied */
    allow_out?: ReadonlyArray<string> | undefined;
    http?: ReadonlyArray<{
      action: "allow" | "deny";
      /** default: all hosts */
      host?: string | undefined;
      scheme?: "http" | "https" | undefined;
      /** default: all methods */
      methods?: ReadonlyArray<string> | undefined;
      /** * stands for any characters, also for /; default: all paths */
      path?: string | undefined;
    }> | undefined;
  } | undefined;
};

export type Job = {
  job_id: string;
  template_id: string;
  request_id: string;
  /** the project that owns this object */
  project?: string;
  resource_type: "template" | "snapshot";
  resource_id: string;
  attempt_no: number;
  retry_of_job_id?: string;
  operation: "CREATE" | "REDO" | "COMMIT" | "LEGACY" | "IMPORT" | "SNAPSHOT_CREATE" | "SNAPSHOT_ROLLBACK" | "SNAPSHOT_DELETE" | "SNAPSHOT_DELIVER" | "BUILD";
  redo_mode?: string;
  redo_scope?: Array<string>;
  resume_phase?: "PULLING" | "UNPACKING" | "BUILDING_EXT4" | "GENERATING_JSON" | "DISTRIBUTING" | "CREATING_TEMPLATE" | "SNAPSHOTTING" | "REGISTERING" | "READY" | "ROLLBACK_PREPARING" | "ROLLBACK_DRIVING" | "ROLLBACK_RECOVERING" | "DELETING";
  memory_only?: boolean;
  discard_memory?: boolean;
  of_template?: boolean;
  retried_by?: string;
  target_nodes?: Array<string>;
  generation?: number;
  artifact_id?: string;
  artifact_ids?: Array<string>;
  artifact_released?: boolean;
  artifact_fresh?: boolean;
  artifact_bytes?: number;
  platform?: string;
  architecture?: string;
  /** present if the job makes a variant: the template to which the variant belongs */
  variant_of?: string;
  /** image: the template is listed by /v1/images; empty: the template is the root filesystem of the daemon's temporary guests */
  purpose?: string;
  /** the image's origin; present if `purpose` is image */
  image?: {
    /** hash of the image's reference and settings; present while the image has its source's name */
    key?: string;
    /** digest of the image that was converted */
    digest?: string;
    /** `digest` was recorded by the conversion, and so matches the converted files */
    verified?: boolean;
    /** the id and the layers that docker's clients see for a loaded image */
    identity?: {
      id: string;
      layers: Array<string>;
      /** the id comes from a saved archive, and is not the digest of the image's configuration */
      unverified?: boolean;
    };
    /** hash of the build that made the image */
    build_key?: string;
    /** after `docker commit`: the id of the container's image */
    parent?: string;
    /** the daemon has made the image from a booted template, and can make it again */
    derived?: boolean;
    [field: string]: unknown;
  };
  name_requested_at?: string;
  /** for an image that somebody else has named, such as an agent: rules, written like a sandbox's, that each request to a registry must pass. The node's denials for guests then apply too */
  pull_rules?: {
    /** addresses, networks and domains that may be reached; everything else is denied */
    allow_out?: Array<string>;
    http?: Array<{
      action: "allow" | "deny";
      /** default: all hosts */
      host?: string;
      scheme?: "http" | "https";
      /** default: all methods */
      methods?: Array<string>;
      /** * stands for any characters, also for /; default: all paths */
      path?: string;
    }>;
  };
  names_images?: boolean;
  template_spec_fingerprint?: string;
  source_image_ref?: string;
  source_image_digest?: string;
  source_index_digest?: string;
  writable_layer_size?: string;
  instance_type: string;
  network_type?: string;
  status: "PENDING" | "RUNNING" | "READY" | "FAILED";
  phase: "PULLING" | "UNPACKING" | "BUILDING_EXT4" | "GENERATING_JSON" | "DISTRIBUTING" | "CREATING_TEMPLATE" | "SNAPSHOTTING" | "REGISTERING" | "READY" | "ROLLBACK_PREPARING" | "ROLLBACK_DRIVING" | "ROLLBACK_RECOVERING" | "DELETING";
  progress: number;
  error_message: string;
  error_code?: string;
  warning?: string;
  expected_node_count: number;
  ready_node_count: number;
  failed_node_count: number;
  template_status?: string;
  artifact_status?: string;
  sandbox_id?: string;
  node_id?: string;
  display_name?: string;
  asked_nodes?: Array<string>;
  skipped_nodes?: Array<{
    node_id: string;
    reason: string;
  }>;
  snapshot_mode?: string;
  commit_storage?: {
    /** only some nodes store the whole image; other nodes fetch the chunks that their sandboxes read */
    on_demand?: boolean;
    /** with on_demand: number of nodes that store the whole image; default: 2 */
    copies?: number;
    /** delete the template after it has had no sandbox on any node for this many seconds */
    expire_after_s?: number;
  };
  snapshot_copies?: number;
  snapshot_expire_after_s?: number;
  /** the client program that manages the object; this grants no access */
  snapshot_owner?: {
    /** such as docker or mcp */
    client: string;
    /** tells instances of that client apart */
    id?: string;
  };
  sandbox_gen?: number;
  from_id?: string;
  commit?: Record<string, unknown>;
  import_scope?: Array<string>;
  import_copies?: number;
  cancel_requested?: boolean;
  cancelled_by?: string;
  submitted_to?: string;
  worked_by?: string;
  epoch?: number;
  workers?: Array<string>;
  no_room_on?: Array<string>;
  suspended_runs?: number;
  /** id of the OpenTelemetry trace, if there is one */
  trace_id?: string;
  runs: number;
  phases: Array<{
    phase: "PULLING" | "UNPACKING" | "BUILDING_EXT4" | "GENERATING_JSON" | "DISTRIBUTING" | "CREATING_TEMPLATE" | "SNAPSHOTTING" | "REGISTERING" | "READY" | "ROLLBACK_PREPARING" | "ROLLBACK_DRIVING" | "ROLLBACK_RECOVERING" | "DELETING";
    started_at: string;
    ended_at?: string;
  }>;
  worked_ms?: number;
  /** when an unfinished job fails; time that the job spends waiting postpones the failure */
  deadline_at: string;
  created_at: string;
  updated_at: string;
  ended_at?: string;
  pull_total_bytes: number;
  pull_downloaded_bytes: number;
  pull_total_layers: number;
  pull_completed_layers: number;
  pull_speed_bps: number;
  written_bytes: number;
  entries: number;
  phase_ratio: number;
  note: string;
  /** what the job waits for: slot, conversion, disk_space, registry; `note` has the details */
  waiting_for?: string;
  /** present while the job waits for a registry that limits requests */
  registry_wait?: {
    registry: string;
    retry_at: string;
  };
  artifact_digest: string;
  [field: string]: unknown;
};

export type JobLogLine = {
  sequence: number;
  at: string;
  level: "debug" | "info" | "warn" | "error";
  message: string;
  /** the step of a build that the line announces */
  step?: {
    /** position in the build's stages, from 0 */
    stage: number;
    /** position in the stage's steps, from 0 */
    index: number;
    /** `cached` also applies to all earlier steps of the stage */
    state: "started" | "cached";
  };
};

export type JoinNetworkRequest = {
  /** further names, besides the sandbox's name and host name */
  aliases?: ReadonlyArray<string> | undefined;
  /** default: the first free address */
  address?: string | undefined;
  /** further names of other members, which only this sandbox sees */
  links?: ReadonlyArray<{
    name: string;
    alias: string;
  }> | undefined;
  /** the guest resolves members' names at 127.0.0.11, and eth0 gets this network's address; default: true with `guest.container` */
  name_server?: boolean | undefined;
};

export type JoinRequest = {
  token: string;
  /** false by default */
  discard?: boolean | undefined;
  /** with discard: also drop templates that cannot be rebuilt from an image; false by default */
  accept_data_loss?: boolean | undefined;
};

export type LabelTemplateRequest = {
  labels: Record<string, string | null>;
  /** remove all labels that are not in this request */
  replace?: boolean | undefined;
};

export type LineageEntry = {
  id: string;
  parent_id: string;
  depth: number;
  kind: "template" | "snapshot" | "gone";
  status: string;
  display_name: string;
  origin_sandbox_id: string;
  created_at: string;
};

export type LoggedRequest = {
  time: string;
  /** http or https */
  scheme?: string;
  host: string;
  method: string;
  /** without the query */
  path: string;
  /** 0 without a response */
  status: number;
  sent_bytes: number;
  received_bytes: number;
  /** the name or position of the deciding rule, such as `#2`, or `KEY#2` in a secret */
  rule?: string;
  /** the text of that rule when it decided */
  rule_text?: string;
  /** names of the secrets that were added */
  secrets: Array<string>;
  /** why the proxy has refused the request, or could not pass it on */
  error?: string;
  /** how the proxy has changed the response: `decompressed`, `masked` */
  response_changes?: Array<string>;
};

export type LossReport = {
  node_id: string;
  at: string;
  /** replaced: a new member took the node's name; removed: an operator removed the node; absent: the node was removed for its absence, with accept_sandbox_loss */
  cause: string;
  /** number of lost objects by kind; `outdated` counts the objects of which an older copy is left */
  counts: Record<string, number>;
  /** all reports together name at most 500 objects */
  items: Array<{
    /** sandbox, volume, snapshot or template */
    kind: string;
    /** the object's id; for a volume, its name */
    id: string;
    name?: string;
    project?: string;
    /** time of the copy that is left; only later changes are lost */
    copied_at?: string;
    [field: string]: unknown;
  }>;
  [field: string]: unknown;
};

export type MakeFolderRequest = {
  /** absolute, or relative to the working folder of commands; ~ is the home of their user. A byte that is not UTF-8 is U+FFFD, NUL and two upper-case hexadecimal digits */
  path: string;
  /** owner of new files and folders; root by default. Existing ones keep their owners */
  user?: string | undefined;
};

export type Move = {
  /** id of the node to move to; default, or any: the least loaded node that fits */
  node?: string | undefined;
};

export type MovedSandbox = {
  from_node_id: string;
  /** bytes transferred for the moved object's own files, without the image */
  sent_bytes: number;
  /** the part of sent_bytes that was transferred while the object could not be used */
  final_bytes: number;
  /** how long the guest was stopped for the move; 0 if it was not running */
  stopped_ms: number;
  total_ms: number;
  sandbox: Sandbox;
};

export type MovedVolume = {
  from_node_id: string;
  /** bytes transferred for the moved object's own files, without the image */
  sent_bytes: number;
  /** the part of sent_bytes that was transferred while the object could not be used */
  final_bytes: number;
  /** how long the guest was stopped for the move; 0 if it was not running */
  stopped_ms: number;
  total_ms: number;
  volume: Volume;
};

export type NameImageRequest = {
  /** REPOSITORY[:TAG] */
  name: string;
  /** a reference such as debian:13, or a template's id */
  image: string;
};

export type Network = {
  network_id: string;
  name: string;
  project?: string;
  subnet: string;
  /** the part of `subnet` for members that choose no address */
  ip_range?: string;
  /** the address from which clients of published ports appear to come; default: the subnet's first address */
  gateway?: string;
  /** addresses that no member gets; the keys are names of your choice */
  reserved?: Record<string, string>;
  /** default: 65000 */
  mtu?: number;
  client_data?: string;
  internal: boolean;
  labels: Record<string, string>;
  /** the client program that manages the object; this grants no access */
  owner?: {
    /** such as docker or mcp */
    client: string;
    /** tells instances of that client apart */
    id?: string;
  };
  /** newest first */
  members: Array<{
    sandbox_id: string;
    /** when the sandbox was created, which tells it from a later sandbox with the same id */
    created_at: string;
    node_id: string;
    move_count?: number;
    name?: string;
    hostname?: string;
    aliases: Array<string>;
    address: string;
    links?: Array<{
      name: string;
      alias: string;
      [field: string]: unknown;
    }>;
    /** with `name_server`: number of the guest's interface, such as 0 for eth0 */
    interface?: number;
    /** the member's main command does not run; maintained only while some member has `name_server` */
    stopped?: boolean;
    [field: string]: unknown;
  }>;
  forked_from?: string;
  /** for a fork: the original's members that were left out because they were paused or stopped */
  not_copied?: Array<string>;
  /** for a fork: the NETWORK part of its members' DNS names, NAME.NETWORK */
  domain?: string;
  created_at: string;
  created_by: string;
  token_id?: string;
  [field: string]: unknown;
};

export type NetworkConfig = {
  /** false denies every destination that this request's allow_out does not name; true lifts that denial, and keeps the others */
  allow_internet_access?: boolean | undefined;
  /** addresses, networks and domains that may be reached. Without deny_out and allow_internet_access, everything else is denied */
  allow_out?: ReadonlyArray<string> | undefined;
  /** addresses and networks that can't be reached, besides those that are denied already */
  deny_out?: ReadonlyArray<string> | undefined;
  /** entries to take out of allow_out and deny_out */
  remove?: ReadonlyArray<string> | undefined;
  /** true first removes all rules that the caller may lift */
  replace?: boolean | undefined;
};

export type Node = {
  node_id: string;
  /** changes when the node's data folder is replaced */
  data_id?: string;
  node_ip: string;
  address: string;
  instance_type: string;
  version: string;
  started_at: string;
  healthy: boolean;
  drained: boolean;
  warm?: boolean;
  /** the node's setting node_labels, by which requests choose nodes */
  labels?: Record<string, string>;
  /** architectures of the guests that the node runs, the preferred one first; absent: amd64 */
  architectures?: Array<string>;
  /** qemu, rootfs or exec */
  driver: string;
  /** what the driver can do, such as pause or build_steps; absent if not reported */
  driver_capabilities?: Array<string>;
  driver_detail: string;
  /** why the driver does not respond; absent while the driver works */
  driver_error?: string;
  /** why the node's guests do not run with KVM, and what to do; absent while KVM works */
  kvm_diagnosis?: {
    cause: string;
    remedy: string;
  };
  /** the restrictions that the node enforces on its VMs */
  isolation?: {
    /** version of Landlock, which limits a VM's files; 0: none */
    landlock: number;
    /** whether a VM's sockets, signals and system calls are limited */
    seccomp: boolean;
    /** the controllers that apply to each VM: cpu, io, memory, pids */
    cgroup_controllers: Array<string>;
    /** the node's VMs can connect to its API, and that API needs no token */
    reaches_open_api?: boolean;
    /** why the node runs no guests of projects; absent if it runs them */
    project_refusals?: Array<{
      /** absent if all guests are concerned */
      architecture?: string;
      cause: string;
      remedy: string;
    }>;
    /** the host does not allow guests to ping */
    lacks_ping?: boolean;
    /** says which address or route of the host overlaps guest_subnet */
    subnet_conflict?: string;
    /** why VMs get no cgroups */
    cgroup_problem?: string;
    /** near this limit the node pauses the sandboxes that grow */
    memory_limit?: {
      bytes: number;
      /** the limit is the host's memory, because the daemon's cgroup has no lower limit */
      is_of_host: boolean;
      /** the kernel would kill the daemon and all VMs together */
      kills_all: boolean;
      [field: string]: unknown;
    };
    [field: string]: unknown;
  };
  guest_image_version: string;
  agent_version: string;
  /** not set: read guest_image_version and agent_version */
  guest_versions?: {
    guest_image_version: string;
    agent_version: string;
  };
  kernel_version: string;
  versions_extra: Record<string, string>;
  /** the node's abilities that decide which saved guests it can run */
  guest_support?: {
    /** the processor features that the node can give to guests, encoded; absent during the node's trial boot */
    cpu_features?: string;
    /** the processor features that the node can give to arm64 guests with KVM */
    arm_features?: string;
    /** the widest physical addresses that the node can give to amd64 guests */
    cpu_address_bits?: number;
    /** the node can give guests a time stamp counter of any frequency */
    scales_tsc?: boolean;
    /** the least memory in which the node's guest kernel boots; absent for 128 */
    min_memory_mib?: number;
    /** the node starts and resumes no guest until KVM works; it reports the versions that it has with KVM */
    waits_for_kvm?: boolean;
    /** the values of guest_cpu that the node can run, beginning with the model that has the most features */
    cpu_models: Array<string>;
    /** releases of QEMU, such as 7.2, whose saved guests the node has tried and failed to load */
    unloadable_qemu: Array<string>;
    /** the corresponding values for each of the node's architectures after the first */
    other_machines?: Array<{
      versions_extra: Record<string, string>;
      guest_support: {
        /** the processor features that the node can give to guests, encoded; absent during the node's trial boot */
        cpu_features?: string;
        /** the processor features that the node can give to arm64 guests with KVM */
        arm_features?: string;
        /** the widest physical addresses that the node can give to amd64 guests */
        cpu_address_bits?: number;
        /** the node can give guests a time stamp counter of any frequency */
        scales_tsc?: boolean;
        /** the least memory in which the node's guest kernel boots; absent for 128 */
        min_memory_mib?: number;
        /** the node starts and resumes no guest until KVM works; it reports the versions that it has with KVM */
        waits_for_kvm?: boolean;
        /** the values of guest_cpu that the node can run, beginning with the model that has the most features */
        cpu_models: Array<string>;
        /** releases of QEMU, such as 7.2, whose saved guests the node has tried and failed to load */
        unloadable_qemu: Array<string>;
        [field: string]: unknown;
      };
      [field: string]: unknown;
    }>;
    [field: string]: unknown;
  };
  resnapshot_interval_ms?: number;
  wire?: {
    min: number;
    max: number;
  };
  /** abilities that members look for during an upgrade, such as pruning */
  features?: Array<string>;
  /** newest format level of records that the node can read; absent: 1 */
  record_level?: number;
  /** when the certificate for HTTPS expires */
  certificate_ends_at?: string;
  cpu_count: number;
  memory_bytes: number;
  storage: {
    usage_pct: number;
    inode_usage_pct?: number;
    total_bytes: number;
    free_bytes: number;
    mode: "healthy" | "warn" | "reject" | "delete_only" | "unknown";
    last_error: string;
    write_error?: string;
    last_updated_at: number;
    volume_count?: number;
    snapshot_count?: number;
    build_cache_bytes?: number;
    /** absent while the chunk store is empty */
    chunk_store?: {
      /** space that the cached chunks take */
      bytes: number;
      limit_bytes: number;
      /** images that the node can start on demand */
      images: number;
      /** number of guests that wait for chunks which do not arrive */
      waiting_guests: number;
      /** why guests wait, if that is known */
      problem?: string;
    };
    /** the images that the node stores in packs of chunks, as of the last garbage collection; absent if there are none */
    image_packs?: {
      /** disk space of the packs, the files that hold the images' chunks */
      bytes: number;
      /** the part of bytes that no image needs */
      unused_bytes: number;
      /** what the images would take as whole files */
      unshared_bytes: number;
      images: number;
      /** pulled images that were removed to free disk space, and that this node does not store now */
      dropped_images?: number;
      largest: Array<{
        artifact_id: string;
        template_id?: string;
        project?: string;
        image: string;
        /** size of the image's files */
        bytes: number;
        /** space that removing the image would free */
        own_bytes: number;
      }>;
      /** why unused chunks cannot be removed */
      problem?: string;
    };
    /** disk space that is freed only when users delete these objects; absent if the node does not report it */
    held_by?: {
      paused_sandboxes: {
        count: number;
        bytes: number;
      };
      stopped_sandboxes: {
        count: number;
        bytes: number;
      };
      volumes: {
        count: number;
        bytes: number;
      };
    };
    /** the objects that take the most space, besides templates; absent if the node does not report them */
    largest?: {
      objects: Array<{
        /** sandbox, snapshot, volume, checkpoint, build, build_cache or uploads */
        kind: string;
        /** absent for build_cache and uploads, which are sums */
        id?: string;
        project?: string;
        bytes: number;
      }>;
      projects: Array<{
        project: string;
        bytes: number;
      }>;
    };
  };
  /** absent without bucket_url */
  bucket?: {
    /** blank until the bucket has accepted the node's key */
    key_id: string;
    /** uploads that the node has yet to make */
    pending_count: number;
    /** why the node cannot use the bucket */
    problem?: string;
    /** why an upload, or the removal of unused data, fails */
    error?: string;
    [field: string]: unknown;
  };
  retention?: {
    keep_last: number;
    unused_ttl_ms: number;
  };
  retention_rule?: {
    keep_last: number;
    unused_ttl_ms: number;
    grace_ms: number;
    [field: string]: unknown;
  };
  /** a recent end of the node's audit trail; other nodes record it to detect removed rows */
  audit_head?: {
    sequence: number;
    hash: string;
    at: string;
  };
  /** the addresses at which other members reach the node, until the cluster's record has them */
  p2p_addresses?: Array<string>;
  [field: string]: unknown;
};

export type NodeContents = {
  node_id: string;
  /** the node is drained; if the node responds, it has learned of the drain itself */
  drained: boolean;
  /** false: the lists show what the cluster last heard from the node */
  responds: boolean;
  /** number of operations in progress: starts, other creations, and handovers of on-demand images */
  pending: number;
  /** progress of a drain with `move`; absent without such a drain, and after a restart of the node */
  evacuation?: {
    is_active: boolean;
    /** sandboxes and unused volumes that have moved away, and snapshots that were copied */
    moved: number;
    sent_bytes: number;
    moving: Array<{
      kind: "sandbox" | "volume" | "snapshot";
      /** id of a sandbox or snapshot, or qualified name of a volume */
      id: string;
    }>;
    /** what could not be moved, and why */
    failed: Array<{
      kind: "sandbox" | "volume" | "snapshot";
      /** id of a sandbox or snapshot, or qualified name of a volume */
      id: string;
      code: string;
      reason: string;
    }>;
  };
  /** present while the node moves everything away in order to leave */
  leaving?: {
    /** why the node has not been able to leave yet */
    obstacles: Array<string>;
  };
  sandboxes: Array<{
    sandbox_id: string;
    name?: string;
    project?: string;
    template_id: string;
    status: "STARTING" | "RUNNING" | "PAUSED" | "STOPPED" | "DELETED";
    created_at: string;
    started_by?: string;
    end_at?: string;
    /** a current copy exists outside this node */
    is_copied?: boolean;
  }>;
  volumes: Array<{
    name: string;
    project?: string;
    size_bytes: number;
    created_at: string;
    /** a current copy exists outside this node */
    is_copied?: boolean;
  }>;
};

export type NodeUseList = {
  items: Array<{
    /** running sandboxes */
    sandboxes: number | null;
    /** busy processors */
    cpus_used: number | null;
    /** processors of the hosts, or of the sandboxes */
    cpus_total: number | null;
    /** on the hosts; memory that sandboxes share is divided among them */
    memory_used_bytes: number | null;
    /** memory of the hosts, or sizes of the sandboxes */
    memory_total_bytes: number | null;
    /** space used on the hosts' data disks, or by the running sandboxes' own files */
    disk_used_bytes: number | null;
    /** size of the hosts' data disks; null for projects and sandboxes */
    disk_total_bytes: number | null;
    node_id: string;
  }>;
  /** nodes that are left out, because they did not respond */
  unanswered: Array<{
    node_id: string;
    reason: string;
  }>;
};

export type ObservedRuntimeRefs = {
  observed: ReadonlyArray<{
    snapshot_id: string;
    sandbox_id: string;
    binding_type?: string | undefined;
    sandbox_gen?: number | undefined;
    attached_at?: string | undefined;
  }>;
} | {
  error: string;
};

export type Packages = {
  spdxVersion: "SPDX-2.3";
  SPDXID: string;
  name: string;
  documentNamespace: string;
  /** says which packages could not be listed */
  comment?: string;
  creationInfo: {
    created: string;
    creators: Array<string>;
    [field: string]: unknown;
  };
  packages: Array<{
    SPDXID: string;
    name: string;
    versionInfo: string;
    /** names the source package */
    sourceInfo?: string;
    externalRefs?: Array<{
      referenceType: string;
      referenceLocator: string;
      [field: string]: unknown;
    }>;
    [field: string]: unknown;
  }>;
  relationships: Array<{
    relationshipType: string;
    [field: string]: unknown;
  }>;
  [field: string]: unknown;
};

export type PauseSandboxRequest = {
  /** filesystem saves only the disk, so a resume boots the sandbox; default: full */
  mode?: "full" | "filesystem" | undefined;
};

export type Problem = {
  type: string;
  title: string;
  status: number;
  detail: string;
  code: string;
  retryable: boolean;
  /** the request id */
  instance?: string;
  /** the invalid fields; pointer is an RFC 6901 JSON pointer */
  errors?: Array<{
    pointer: string;
    detail: string;
  }>;
  [field: string]: unknown;
};

export type Process = {
  pid: number;
  command: Array<string>;
  /** present for the main command: whether it reads input, and whether it has a terminal */
  main?: {
    stdin: boolean;
    terminal: boolean;
  };
};

export type ProcessEvent = {
  started?: {
    pid: number;
  };
  stdout?: string;
  stderr?: string;
  exited?: {
    code: number;
    /** 0 if the process exited normally */
    signal: number;
    /** present if `timeout_s` ended the process */
    timed_out?: boolean;
  };
  error?: {
    code: string;
    detail: string;
    reason?: string;
  };
};

export type ProcessRow = {
  pid: number;
  parent_pid: number;
  user: string;
  command: string;
  /** absent if the process has just ended */
  use?: {
    /** name of the process's program */
    name: string;
    /** the kernel's letter, such as R or S */
    state: string;
    terminal?: string;
    cpu_ms: number;
    /** time since the process started */
    elapsed_ms: number;
    virtual_bytes: number;
    resident_bytes: number;
  };
};

export type Project = {
  name: string;
  /** sandboxes that run at once in the cluster; null: no limit */
  max_sandboxes?: number | null;
  /** sum of the memory sizes of the project's running sandboxes; null: no limit */
  max_memory_mib?: number | null;
  /** sum of the processors of the project's running sandboxes; null: no limit */
  max_cpus?: number | null;
  /** size of the project's sandboxes, checkpoints, snapshots, volumes, templates, uploads and builds; null: no limit */
  max_disk_bytes?: number | null;
  /** time that one sandbox may run, over all its resumes; null: no limit */
  max_lifetime_s?: number | null;
  /** time after which a paused sandbox is deleted; null: no limit */
  max_paused_s?: number | null;
  /** number of private networks; null: no limit */
  max_networks?: number | null;
  /** starts, copies and resumes within any 60 seconds; null: no limit */
  max_starts_per_minute?: number | null;
  /** rules that a destination must pass besides each guest's own rules; null: no rules */
  network?: {
    /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
    allow_internet_access?: boolean;
    /** addresses, networks and domains that may be reached, whatever deny_out says */
    allow_out?: Array<string>;
    /** addresses and networks that can't be reached */
    deny_out?: Array<string>;
  } | null;
  /** highest disk_bytes_per_s of each of the project's guests; null: no ceiling */
  max_disk_bytes_per_s?: number | null;
  /** highest disk_iops of each of the project's guests; null: no ceiling */
  max_disk_iops?: number | null;
  /** highest network_bytes_per_s of each of the project's guests; null: no ceiling */
  max_network_bytes_per_s?: number | null;
  /** default of sleep_after_s for new sandboxes; 0: they never sleep; null: no default */
  sleep_after_s?: number | null;
  /** default of durable for new sandboxes; null: no default */
  durable?: boolean | null;
  /** default of checkpoint_every_s for new durable sandboxes; null: no default */
  checkpoint_every_s?: number | null;
  /** folders on the hosts in which the project's tokens may name local images; default: none */
  image_paths?: Array<string>;
  /** private and denied addresses that the project's pulls and webhooks may reach: HOST, HOST:PORT or CIDR; default: none */
  private_addresses?: Array<string>;
  /** registries for which the project's pulls use the nodes' saved logins; default: none */
  registry_logins?: Array<string>;
  /** present while the project is suspended */
  suspended?: {
    at: string;
    by: string;
    reason?: string;
    [field: string]: unknown;
  };
  /** total length of the project's past suspensions, and when the last one ended */
  past_suspensions?: {
    total_ms: number;
    ended_at: string;
  };
  created_at: string;
  created_by: string;
  [field: string]: unknown;
};

export type ProjectList = {
  items: Array<Project>;
};

export type ProjectQuota = {
  project: string;
  limits: {
    /** sandboxes that run at once in the cluster; null: no limit */
    max_sandboxes?: number | null;
    /** sum of the memory sizes of the project's running sandboxes; null: no limit */
    max_memory_mib?: number | null;
    /** sum of the processors of the project's running sandboxes; null: no limit */
    max_cpus?: number | null;
    /** size of the project's sandboxes, checkpoints, snapshots, volumes, templates, uploads and builds; null: no limit */
    max_disk_bytes?: number | null;
    /** time that one sandbox may run, over all its resumes; null: no limit */
    max_lifetime_s?: number | null;
    /** time after which a paused sandbox is deleted; null: no limit */
    max_paused_s?: number | null;
    /** number of private networks; null: no limit */
    max_networks?: number | null;
    /** starts, copies and resumes within any 60 seconds; null: no limit */
    max_starts_per_minute?: number | null;
  };
  used: {
    sandboxes: number;
    memory_mib: number;
    cpus: number;
    disk_bytes: number;
    starts_per_minute: number;
    networks?: number;
  };
  /** disk_bytes divided by kind; any remainder is reserved for operations in progress */
  disk: {
    sandboxes: number;
    snapshots: number;
    volumes: number;
    templates: number;
    checkpoints: number;
    uploads: number;
    /** guests of builds, and cached steps */
    builds: number;
  };
  /** nodes that did not respond; they count with their last known sandboxes and volumes */
  unanswered: Array<string>;
};

export type PromoteTagRequest = {
  /** template id or name */
  template_id: string;
  /** move the tag only if it points to this template; null: only create it */
  expected_template_id?: string | null | undefined;
};

export type PruneReport = {
  images: Array<{
    untagged: Array<string>;
    /** id of the deleted template; absent if the image still has other names or sandboxes */
    deleted?: string;
  }>;
  build_cache: Array<{
    id: string;
    node_id: string;
    /** disk space of the step; a file that several steps share counts for the earliest step */
    bytes: number;
    /** a running build needs the step */
    in_use: boolean;
    used_at: string;
  }>;
  /** the space that has become free on all nodes; for a project's token, the size of the data that the project no longer has, even if another project has equal data */
  freed_bytes: number;
  /** the nodes that are missing from this result */
  unanswered: Array<{
    node_id: string;
    reason: string;
  }>;
};

export type PruneRequest = {
  /** template ids of images to delete; missing, protected and used images are skipped */
  images?: ReadonlyArray<string> | undefined;
  /** also removes these cached build steps */
  build_cache?: {
    /** only these steps */
    ids?: ReadonlyArray<string> | undefined;
    /** only steps that have been unused for this many seconds */
    unused_s?: number | undefined;
    /** each node keeps its most recent steps up to this size */
    keep_bytes?: number | undefined;
    /** also the steps of projects; a project's token reaches only its own steps */
    all_projects?: boolean | undefined;
  } | undefined;
};

export type RecoveredSandbox = {
  sandbox_id: string;
  /** the sandbox's new node */
  node_id: string;
  /** when the checkpoint was taken */
  checkpoint_at: string;
  checkpoint_age_s: number;
};

export type RedoTemplateRequest = {
  request_id?: string | undefined;
  /** absent: derived from distribution_scope and failed_only */
  redo_mode?: "ALL" | "NODES" | "FAILED_ONLY" | "FAILED_NODES" | undefined;
  /** node ids or addresses */
  distribution_scope?: ReadonlyArray<string> | undefined;
  failed_only?: boolean | undefined;
  /** keep the root filesystem; fail if it would have to be rebuilt */
  memory_only?: boolean | undefined;
  /** a commit gives up its sandbox's memory, and starts its image anew on all nodes */
  discard_memory?: boolean | undefined;
  registry_username?: string | undefined;
  registry_password?: string | undefined;
  /** accepted and ignored: clients poll the job instead */
  wait?: boolean | undefined;
};

export type RefusedMessage = {
  at: string;
  count: number;
  peer_id: string;
  node_id: string;
  channel: string;
  reason: string;
  size_bytes: number;
  content: string;
};

export type RegistryLogin = {
  /** HOST[:PORT], or a URL whose path is ignored */
  registry: string;
  /** `<token>` for an identity token, `<registry-token>` for a bearer token */
  registry_username: string;
  registry_password: string;
  /** for an image that somebody else has named, such as an agent: rules, written like a sandbox's, that each request to a registry must pass. The node's denials for guests then apply too */
  pull_rules?: {
    /** addresses, networks and domains that may be reached; everything else is denied */
    allow_out?: ReadonlyArray<string> | undefined;
    http?: ReadonlyArray<{
      action: "allow" | "deny";
      /** default: all hosts */
      host?: string | undefined;
      scheme?: "http" | "https" | undefined;
      /** default: all methods */
      methods?: ReadonlyArray<string> | undefined;
      /** * stands for any characters, also for /; default: all paths */
      path?: string | undefined;
    }> | undefined;
  } | undefined;
};

export type RemovedImage = {
  untagged: Array<string>;
  /** id of the deleted template; absent if the image still has other names or sandboxes */
  deleted?: string;
};

export type RenameFileRequest = {
  /** absolute, or relative to the working folder of commands; ~ is the home of their user. A byte that is not UTF-8 is U+FFFD, NUL and two upper-case hexadecimal digits */
  from: string;
  /** absolute, or relative to the working folder of commands; ~ is the home of their user. A byte that is not UTF-8 is U+FFFD, NUL and two upper-case hexadecimal digits */
  to: string;
  /** owner of new files and folders; root by default. Existing ones keep their owners */
  user?: string | undefined;
};

export type RenderedRequest = {
  template_id: string;
  kind: "template" | "snapshot";
  api_request: {
    request_id?: string;
    template_id?: string;
    preferred_node_id?: string;
    instance_type?: string;
    network_type?: string;
    /** architecture of the guest; a template without this field is amd64 */
    architecture?: string;
    runtime_handler?: string;
    namespace?: string;
    annotations?: Record<string, string>;
    labels?: Record<string, string>;
    distribution_scope?: Array<string>;
    limits?: {
      /** processor time; 1000 is one processor. Needs cgroups on the node */
      cpu_millis?: number;
      /** bytes read and written per second, on the sandbox's disk and volumes together */
      disk_bytes_per_s?: number;
      /** read and write requests per second, on the sandbox's disk and volumes together */
      disk_iops?: number;
      /** bytes per second through the sandbox's network card, in each direction */
      network_bytes_per_s?: number;
      [field: string]: unknown;
    };
    volumes?: Array<{
      name: string;
      [field: string]: unknown;
    }>;
    containers?: Array<{
      name?: string;
      image?: {
        image?: string;
        annotations?: Record<string, string>;
        [field: string]: unknown;
      };
      command?: Array<string>;
      args?: Array<string>;
      envs?: Array<{
        key: string;
        value: string;
      }>;
      working_dir?: string;
      resources?: {
        cpu?: string;
        mem?: string;
        [field: string]: unknown;
      };
      probe?: {
        port: number;
        /** path that must respond with a status from 200 to 399; without a path, any response is enough */
        path?: string;
        timeout_ms: number;
        period_ms: number;
        success_threshold: number;
        failure_threshold: number;
      };
      start?: {
        command?: string;
        /** command that is repeated until it exits with 0 */
        ready?: string;
        [field: string]: unknown;
      };
      security_context?: Record<string, unknown>;
      r_limit?: {
        no_file?: number;
        [field: string]: unknown;
      };
      [field: string]: unknown;
    } | null>;
    /** in a snapshot: the value with which the saved sandbox was started */
    disk_sync?: boolean;
    /** in a snapshot: the value with which the saved sandbox was started */
    guest?: {
      /** default: the sandbox's id */
      hostname?: string;
      domain_name?: string;
      /** MAC address of eth0 */
      mac_address?: string;
      /** added to /etc/hosts */
      hosts?: Array<{
        name: string;
        address: string;
      }>;
      /** name servers, which the network rules must allow */
      dns?: Array<string>;
      dns_search?: Array<string>;
      dns_options?: Array<string>;
      /** folders in the guest's memory */
      tmpfs?: Array<{
        path: string;
        /** options as for mount(8); default: noexec,nosuid,nodev */
        options?: string;
      }>;
      /** size of /dev/shm; default: half of the memory */
      shm_bytes?: number;
      /** size of the log; default: 64 MiB */
      log_bytes?: number;
      /** while the daemon is down, the command blocks instead of losing output */
      log_blocking?: boolean;
      /** mounts the root file system read-only */
      read_only?: boolean;
      /** created if missing, and writable in spite of read_only */
      writable_folders?: Array<string>;
      /** folders that a client serves through POST /v1/sandboxes/{id}/folder; the main command starts when they are mounted */
      folders?: Array<{
        path: string;
        is_file?: boolean;
        read_only?: boolean;
      }>;
      /** an empty volume gets the files and the owner that the image has at the mount's path */
      fill_volumes?: boolean;
      /** resource limits of commands; -1: no limit */
      ulimits?: Array<{
        name: "cpu" | "fsize" | "data" | "stack" | "core" | "rss" | "nproc" | "nofile" | "memlock" | "as" | "locks" | "sigpending" | "msgqueue" | "nice" | "rtprio" | "rttime";
        soft: number;
        hard: number;
      }>;
      /** maximum number of processes and threads of all commands together */
      pids_limit?: number;
      /** runs the main command as process 1 in a cgroup; the cgroup's limits determine the sandbox's default size */
      container?: {
        /** memory.max of the container's cgroup */
        memory_bytes?: number;
        /** cpu.max of the container's cgroup; 1000 is one processor */
        cpu_millis?: number;
        /** process 1 is an init that runs the command */
        init?: boolean;
      };
      /** supplementary groups of commands, by name or number */
      groups?: Array<string>;
      sysctls?: Record<string, string>;
      [field: string]: unknown;
    };
    /** in a snapshot: the value with which the saved sandbox was started */
    client_data?: string;
    /** in a snapshot: the secrets and HTTP rules of the saved sandbox */
    egress?: {
      /** the first rule that matches decides; a request without a match is allowed */
      rules?: Array<{
        /** name in the request log; default: the rule's position */
        name?: string;
        action: "allow" | "deny";
        /** default: all hosts */
        host?: string;
        scheme?: "http" | "https";
        /** default: all methods */
        methods?: Array<string>;
        /** * stands for any characters, also for /; default: all paths */
        path?: string;
        /** headers to set in HTTPS requests; a value may contain ${secrets.NAME}. Responses of the API hide the values */
        headers?: Record<string, string>;
        /** values that are masked in responses, as secrets are */
        hidden_values?: Array<string>;
      }>;
      /** upstream proxy for all TCP connections that the network rules allow */
      proxy?: {
        url: string;
        /** connects to the proxy by TLS, as https:// does */
        tls?: {
          ca?: string;
          server_name?: string;
        };
      };
      /** the project that owns this object */
      project?: string;
      secrets: Array<{
        name: string;
        /** environment variable that gets the placeholder; default: the secret's name in capitals, with _ for dots and dashes */
        variable?: string;
        placeholder: string;
      }>;
      ports: Array<number>;
      certificate?: string;
      encrypted?: {
        key_id: string;
        data: string;
      };
      is_changeable?: boolean;
      [field: string]: unknown;
    };
    /** in a snapshot: the anonymous volumes that were saved with the sandbox */
    saved_volumes?: Array<{
      size_bytes: number;
      mounts: Array<{
        /** folder in which the sandbox sees the volume; created if necessary */
        path: string;
        read_only?: boolean;
      }>;
    }>;
    /** in a snapshot: the main command that was started in the saved sandbox */
    main_command?: {
      /** the program and its arguments */
      command: Array<string>;
      /** name or number, optionally with :group; default: the template's user */
      user?: string;
      /** default: the template's working directory */
      working_dir?: string;
      /** keeps the command's standard input open; otherwise the command gets no input */
      stdin?: boolean;
      /** runs the command in a terminal of this size */
      terminal?: {
        columns: number;
        rows: number;
      };
      /** signal that a stop sends first; default: SIGTERM */
      stop_signal?: number;
      /** default of grace_s in a stop */
      stop_grace_s?: number;
      health_check?: {
        /** exit code 0 means healthy */
        command: Array<string>;
        /** default: 30 s */
        interval_ms?: number;
        /** default: 30 s */
        timeout_ms?: number;
        /** time after the start in which failed checks do not count */
        start_period_ms?: number;
        /** interval during the start period; default: 5 s */
        start_interval_ms?: number;
        /** number of failed checks in a row after which the sandbox is unhealthy; default: 3 */
        retries?: number;
      };
      /** holds the whole command if it is too long for the field `command` */
      long?: {
        command: Array<string>;
        [field: string]: unknown;
      };
      [field: string]: unknown;
    };
    cube_network_config?: {
      /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
      allow_internet_access?: boolean;
      /** addresses, networks and domains that may be reached, whatever deny_out says */
      allow_out?: Array<string>;
      /** addresses and networks that can't be reached */
      deny_out?: Array<string>;
    };
    /** rule sets inherited from earlier templates; a destination must pass every set, besides cube_network_config */
    inherited_network?: Array<{
      /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
      allow_internet_access?: boolean;
      /** addresses, networks and domains that may be reached, whatever deny_out says */
      allow_out?: Array<string>;
      /** addresses and networks that can't be reached */
      deny_out?: Array<string>;
    }>;
    /** the gateway does not reach servers that listen only on the guest's loopback */
    hide_localhost?: boolean;
    /** in a snapshot: the value with which the saved sandbox was started */
    default_network?: boolean;
    /** in a snapshot: the saved sandbox's own rules, if that sandbox was cut off from the outside */
    suspended_network?: {
      /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
      allow_internet_access?: boolean;
      /** addresses, networks and domains that may be reached, whatever deny_out says */
      allow_out?: Array<string>;
      /** addresses and networks that can't be reached */
      deny_out?: Array<string>;
    };
    /** a token with the role `use` has set cube_network_config, so that role may also change it in this sandbox */
    network_narrowed?: boolean;
    [field: string]: unknown;
  };
  merged_request: {
    request_id?: string;
    template_id?: string;
    preferred_node_id?: string;
    instance_type?: string;
    network_type?: string;
    /** architecture of the guest; a template without this field is amd64 */
    architecture?: string;
    runtime_handler?: string;
    namespace?: string;
    annotations?: Record<string, string>;
    labels?: Record<string, string>;
    distribution_scope?: Array<string>;
    limits?: {
      /** processor time; 1000 is one processor. Needs cgroups on the node */
      cpu_millis?: number;
      /** bytes read and written per second, on the sandbox's disk and volumes together */
      disk_bytes_per_s?: number;
      /** read and write requests per second, on the sandbox's disk and volumes together */
      disk_iops?: number;
      /** bytes per second through the sandbox's network card, in each direction */
      network_bytes_per_s?: number;
      [field: string]: unknown;
    };
    volumes?: Array<{
      name: string;
      [field: string]: unknown;
    }>;
    containers?: Array<{
      name?: string;
      image?: {
        image?: string;
        annotations?: Record<string, string>;
        [field: string]: unknown;
      };
      command?: Array<string>;
      args?: Array<string>;
      envs?: Array<{
        key: string;
        value: string;
      }>;
      working_dir?: string;
      resources?: {
        cpu?: string;
        mem?: string;
        [field: string]: unknown;
      };
      probe?: {
        port: number;
        /** path that must respond with a status from 200 to 399; without a path, any response is enough */
        path?: string;
        timeout_ms: number;
        period_ms: number;
        success_threshold: number;
        failure_threshold: number;
      };
      start?: {
        command?: string;
        /** command that is repeated until it exits with 0 */
        ready?: string;
        [field: string]: unknown;
      };
      security_context?: Record<string, unknown>;
      r_limit?: {
        no_file?: number;
        [field: string]: unknown;
      };
      [field: string]: unknown;
    } | null>;
    /** in a snapshot: the value with which the saved sandbox was started */
    disk_sync?: boolean;
    /** in a snapshot: the value with which the saved sandbox was started */
    guest?: {
      /** default: the sandbox's id */
      hostname?: string;
      domain_name?: string;
      /** MAC address of eth0 */
      mac_address?: string;
      /** added to /etc/hosts */
      hosts?: Array<{
        name: string;
        address: string;
      }>;
      /** name servers, which the network rules must allow */
      dns?: Array<string>;
      dns_search?: Array<string>;
      dns_options?: Array<string>;
      /** folders in the guest's memory */
      tmpfs?: Array<{
        path: string;
        /** options as for mount(8); default: noexec,nosuid,nodev */
        options?: string;
      }>;
      /** size of /dev/shm; default: half of the memory */
      shm_bytes?: number;
      /** size of the log; default: 64 MiB */
      log_bytes?: number;
      /** while the daemon is down, the command blocks instead of losing output */
      log_blocking?: boolean;
      /** mounts the root file system read-only */
      read_only?: boolean;
      /** created if missing, and writable in spite of read_only */
      writable_folders?: Array<string>;
      /** folders that a client serves through POST /v1/sandboxes/{id}/folder; the main command starts when they are mounted */
      folders?: Array<{
        path: string;
        is_file?: boolean;
        read_only?: boolean;
      }>;
      /** an empty volume gets the files and the owner that the image has at the mount's path */
      fill_volumes?: boolean;
      /** resource limits of commands; -1: no limit */
      ulimits?: Array<{
        name: "cpu" | "fsize" | "data" | "stack" | "core" | "rss" | "nproc" | "nofile" | "memlock" | "as" | "locks" | "sigpending" | "msgqueue" | "nice" | "rtprio" | "rttime";
        soft: number;
        hard: number;
      }>;
      /** maximum number of processes and threads of all commands together */
      pids_limit?: number;
      /** runs the main command as process 1 in a cgroup; the cgroup's limits determine the sandbox's default size */
      container?: {
        /** memory.max of the container's cgroup */
        memory_bytes?: number;
        /** cpu.max of the container's cgroup; 1000 is one processor */
        cpu_millis?: number;
        /** process 1 is an init that runs the command */
        init?: boolean;
      };
      /** supplementary groups of commands, by name or number */
      groups?: Array<string>;
      sysctls?: Record<string, string>;
      [field: string]: unknown;
    };
    /** in a snapshot: the value with which the saved sandbox was started */
    client_data?: string;
    /** in a snapshot: the secrets and HTTP rules of the saved sandbox */
    egress?: {
      /** the first rule that matches decides; a request without a match is allowed */
      rules?: Array<{
        /** name in the request log; default: the rule's position */
        name?: string;
        action: "allow" | "deny";
        /** default: all hosts */
        host?: string;
        scheme?: "http" | "https";
        /** default: all methods */
        methods?: Array<string>;
        /** * stands for any characters, also for /; default: all paths */
        path?: string;
        /** headers to set in HTTPS requests; a value may contain ${secrets.NAME}. Responses of the API hide the values */
        headers?: Record<string, string>;
        /** values that are masked in responses, as secrets are */
        hidden_values?: Array<string>;
      }>;
      /** upstream proxy for all TCP connections that the network rules allow */
      proxy?: {
        url: string;
        /** connects to the proxy by TLS, as https:// does */
        tls?: {
          ca?: string;
          server_name?: string;
        };
      };
      /** the project that owns this object */
      project?: string;
      secrets: Array<{
        name: string;
        /** environment variable that gets the placeholder; default: the secret's name in capitals, with _ for dots and dashes */
        variable?: string;
        placeholder: string;
      }>;
      ports: Array<number>;
      certificate?: string;
      encrypted?: {
        key_id: string;
        data: string;
      };
      is_changeable?: boolean;
      [field: string]: unknown;
    };
    /** in a snapshot: the anonymous volumes that were saved with the sandbox */
    saved_volumes?: Array<{
      size_bytes: number;
      mounts: Array<{
        /** folder in which the sandbox sees the volume; created if necessary */
        path: string;
        read_only?: boolean;
      }>;
    }>;
    /** in a snapshot: the main command that was started in the saved sandbox */
    main_command?: {
      /** the program and its arguments */
      command: Array<string>;
      /** name or number, optionally with :group; default: the template's user */
      user?: string;
      /** default: the template's working directory */
      working_dir?: string;
      /** keeps the command's standard input open; otherwise the command gets no input */
      stdin?: boolean;
      /** runs the command in a terminal of this size */
      terminal?: {
        columns: number;
        rows: number;
      };
      /** signal that a stop sends first; default: SIGTERM */
      stop_signal?: number;
      /** default of grace_s in a stop */
      stop_grace_s?: number;
      health_check?: {
        /** exit code 0 means healthy */
        command: Array<string>;
        /** default: 30 s */
        interval_ms?: number;
        /** default: 30 s */
        timeout_ms?: number;
        /** time after the start in which failed checks do not count */
        start_period_ms?: number;
        /** interval during the start period; default: 5 s */
        start_interval_ms?: number;
        /** number of failed checks in a row after which the sandbox is unhealthy; default: 3 */
        retries?: number;
      };
      /** holds the whole command if it is too long for the field `command` */
      long?: {
        command: Array<string>;
        [field: string]: unknown;
      };
      [field: string]: unknown;
    };
    cube_network_config?: {
      /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
      allow_internet_access?: boolean;
      /** addresses, networks and domains that may be reached, whatever deny_out says */
      allow_out?: Array<string>;
      /** addresses and networks that can't be reached */
      deny_out?: Array<string>;
    };
    /** rule sets inherited from earlier templates; a destination must pass every set, besides cube_network_config */
    inherited_network?: Array<{
      /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
      allow_internet_access?: boolean;
      /** addresses, networks and domains that may be reached, whatever deny_out says */
      allow_out?: Array<string>;
      /** addresses and networks that can't be reached */
      deny_out?: Array<string>;
    }>;
    /** the gateway does not reach servers that listen only on the guest's loopback */
    hide_localhost?: boolean;
    /** in a snapshot: the value with which the saved sandbox was started */
    default_network?: boolean;
    /** in a snapshot: the saved sandbox's own rules, if that sandbox was cut off from the outside */
    suspended_network?: {
      /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
      allow_internet_access?: boolean;
      /** addresses, networks and domains that may be reached, whatever deny_out says */
      allow_out?: Array<string>;
      /** addresses and networks that can't be reached */
      deny_out?: Array<string>;
    };
    /** a token with the role `use` has set cube_network_config, so that role may also change it in this sandbox */
    network_narrowed?: boolean;
    [field: string]: unknown;
  };
  host_request: {
    command: Array<string>;
    args: Array<string>;
    env: Array<string>;
    working_dir: string;
    user?: string;
    cpu_millis: number;
    memory_mib: number;
    exposed_ports: Array<number>;
    /** the guest reaches nothing outside itself */
    isolated: boolean;
    /** the node's setting guest_network; rules can only restrict it further */
    guest_network?: string;
    /** enforced exceptions, which take precedence over deny_out */
    allow_out?: Array<string>;
    /** 0.0.0.0/0 names all destinations */
    deny_out?: Array<string>;
    /** rules that are not enforced, and why */
    network_warning?: string;
    probe_port?: number;
    [field: string]: unknown;
  };
};

export type Replica = {
  node_id: string;
  node_ip: string;
  instance_type?: string;
  spec?: string;
  /** PENDING: the replica is being fetched or booted */
  status: "READY" | "PENDING" | "FAILED";
  phase: "PENDING" | "DISTRIBUTING" | "DISTRIBUTED" | "SNAPSHOTTING" | "READY" | "FAILED" | "CLEANING";
  artifact_id?: string;
  last_job_id?: string;
  generation?: number;
  last_error_phase?: string;
  cleanup_required?: boolean;
  error_code?: string;
  error_message?: string;
  /** the replica's files exist but cannot be used now */
  kept?: boolean;
  /** made without the whole image; the node fetches the chunks that sandboxes read */
  on_demand?: boolean;
  guest_image_version?: string;
  agent_version?: string;
  kernel_version?: string;
  versions_extra?: Record<string, string>;
  compat_status?: "OK" | "STALE" | "UNKNOWN" | "MISSING";
  compat_policy?: "STRICT" | "GUEST_ONLY";
  compat_checked_unix?: number;
  redo?: {
    generation: number;
    phase: "PENDING" | "DISTRIBUTING" | "DISTRIBUTED" | "SNAPSHOTTING" | "READY" | "FAILED" | "CLEANING";
    job_id?: string;
    last_error_phase?: string;
    error_code?: string;
    error_message?: string;
    [field: string]: unknown;
  };
  timings?: Record<string, number>;
  [field: string]: unknown;
};

export type RequestCheck = {
  /** the name or position of the deciding rule, such as `#2`, or `KEY#2` in a secret */
  rule?: string;
  /** the text of that rule when it decided */
  rule_text?: string;
  allowed: boolean;
  /** why the request would fail */
  reason?: string;
  /** for each secret that the request can get, the decision about the request with that secret. If every decision is a denial, the request is denied */
  secrets: Array<{
    /** the name or position of the deciding rule, such as `#2`, or `KEY#2` in a secret */
    rule?: string;
    /** the text of that rule when it decided */
    rule_text?: string;
    allowed: boolean;
    /** why the request would fail */
    reason?: string;
    name: string;
  }>;
};

export type RescanCompatRequest = {
  /** [] by default */
  node_ids?: ReadonlyArray<string> | undefined;
  /** every healthy node; false by default */
  all_nodes?: boolean | undefined;
};

export type ResizeSandboxRequest = {
  /** processors, such as 2 or "1500m"; the number can rise or fall */
  cpus?: number | string | undefined;
  /** such as 512Mi or 2g; memory cannot shrink */
  memory?: string | undefined;
  /** new limits of guest.container */
  container?: {
    /** memory.max of the container's cgroup */
    memory_bytes?: number | undefined;
    /** cpu.max of the container's cgroup; 1000 is one processor */
    cpu_millis?: number | undefined;
  } | undefined;
};

export type ResizeVolumeRequest = {
  /** new maximum size; a volume cannot shrink */
  size_bytes: number;
};

export type Resnapshot = {
  /** off: no node has resnapshot_interval set; stopped: a rebuild failed */
  state: "off" | "idle" | "waiting" | "running" | "stopped";
  current?: {
    template_id: string;
    node_id: string;
    request_id: string;
    started_at: string;
    job_id?: string;
  };
  failure?: {
    template_id: string;
    node_id: string;
    request_id: string;
    started_at: string;
    failed_at: string;
    error: string;
    job_id?: string;
  };
  next?: {
    template_id: string;
    node_id: string;
    not_before: string;
  };
  /** stale replicas that will be rebuilt */
  pending: number;
  done: number;
  failed: number;
};

export type ResolveResult = {
  template_id: string;
  kind: "template" | "snapshot";
  node_id: string;
  replica: Replica;
  request: {
    request_id?: string;
    template_id?: string;
    preferred_node_id?: string;
    instance_type?: string;
    network_type?: string;
    /** architecture of the guest; a template without this field is amd64 */
    architecture?: string;
    runtime_handler?: string;
    namespace?: string;
    annotations?: Record<string, string>;
    labels?: Record<string, string>;
    distribution_scope?: Array<string>;
    limits?: {
      /** processor time; 1000 is one processor. Needs cgroups on the node */
      cpu_millis?: number;
      /** bytes read and written per second, on the sandbox's disk and volumes together */
      disk_bytes_per_s?: number;
      /** read and write requests per second, on the sandbox's disk and volumes together */
      disk_iops?: number;
      /** bytes per second through the sandbox's network card, in each direction */
      network_bytes_per_s?: number;
      [field: string]: unknown;
    };
    volumes?: Array<{
      name: string;
      [field: string]: unknown;
    }>;
    containers?: Array<{
      name?: string;
      image?: {
        image?: string;
        annotations?: Record<string, string>;
        [field: string]: unknown;
      };
      command?: Array<string>;
      args?: Array<string>;
      envs?: Array<{
        key: string;
        value: string;
      }>;
      working_dir?: string;
      resources?: {
        cpu?: string;
        mem?: string;
        [field: string]: unknown;
      };
      probe?: {
        port: number;
        /** path that must respond with a status from 200 to 399; without a path, any response is enough */
        path?: string;
        timeout_ms: number;
        period_ms: number;
        success_threshold: number;
        failure_threshold: number;
      };
      start?: {
        command?: string;
        /** command that is repeated until it exits with 0 */
        ready?: string;
        [field: string]: unknown;
      };
      security_context?: Record<string, unknown>;
      r_limit?: {
        no_file?: number;
        [field: string]: unknown;
      };
      [field: string]: unknown;
    } | null>;
    /** in a snapshot: the value with which the saved sandbox was started */
    disk_sync?: boolean;
    /** in a snapshot: the value with which the saved sandbox was started */
    guest?: {
      /** default: the sandbox's id */
      hostname?: string;
      domain_name?: string;
      /** MAC address of eth0 */
      mac_address?: string;
      /** added to /etc/hosts */
      hosts?: Array<{
        name: string;
        address: string;
      }>;
      /** name servers, which the network rules must allow */
      dns?: Array<string>;
      dns_search?: Array<string>;
      dns_options?: Array<string>;
      /** folders in the guest's memory */
      tmpfs?: Array<{
        path: string;
        /** options as for mount(8); default: noexec,nosuid,nodev */
        options?: string;
      }>;
      /** size of /dev/shm; default: half of the memory */
      shm_bytes?: number;
      /** size of the log; default: 64 MiB */
      log_bytes?: number;
      /** while the daemon is down, the command blocks instead of losing output */
      log_blocking?: boolean;
      /** mounts the root file system read-only */
      read_only?: boolean;
      /** created if missing, and writable in spite of read_only */
      writable_folders?: Array<string>;
      /** folders that a client serves through POST /v1/sandboxes/{id}/folder; the main command starts when they are mounted */
      folders?: Array<{
        path: string;
        is_file?: boolean;
        read_only?: boolean;
      }>;
      /** an empty volume gets the files and the owner that the image has at the mount's path */
      fill_volumes?: boolean;
      /** resource limits of commands; -1: no limit */
      ulimits?: Array<{
        name: "cpu" | "fsize" | "data" | "stack" | "core" | "rss" | "nproc" | "nofile" | "memlock" | "as" | "locks" | "sigpending" | "msgqueue" | "nice" | "rtprio" | "rttime";
        soft: number;
        hard: number;
      }>;
      /** maximum number of processes and threads of all commands together */
      pids_limit?: number;
      /** runs the main command as process 1 in a cgroup; the cgroup's limits determine the sandbox's default size */
      container?: {
        /** memory.max of the container's cgroup */
        memory_bytes?: number;
        /** cpu.max of the container's cgroup; 1000 is one processor */
        cpu_millis?: number;
        /** process 1 is an init that runs the command */
        init?: boolean;
      };
      /** supplementary groups of commands, by name or number */
      groups?: Array<string>;
      sysctls?: Record<string, string>;
      [field: string]: unknown;
    };
    /** in a snapshot: the value with which the saved sandbox was started */
    client_data?: string;
    /** in a snapshot: the secrets and HTTP rules of the saved sandbox */
    egress?: {
      /** the first rule that matches decides; a request without a match is allowed */
      rules?: Array<{
        /** name in the request log; default: the rule's position */
        name?: string;
        action: "allow" | "deny";
        /** default: all hosts */
        host?: string;
        scheme?: "http" | "https";
        /** default: all methods */
        methods?: Array<string>;
        /** * stands for any characters, also for /; default: all paths */
        path?: string;
        /** headers to set in HTTPS requests; a value may contain ${secrets.NAME}. Responses of the API hide the values */
        headers?: Record<string, string>;
        /** values that are masked in responses, as secrets are */
        hidden_values?: Array<string>;
      }>;
      /** upstream proxy for all TCP connections that the network rules allow */
      proxy?: {
        url: string;
        /** connects to the proxy by TLS, as https:// does */
        tls?: {
          ca?: string;
          server_name?: string;
        };
      };
      /** the project that owns this object */
      project?: string;
      secrets: Array<{
        name: string;
        /** environment variable that gets the placeholder; default: the secret's name in capitals, with _ for dots and dashes */
        variable?: string;
        placeholder: string;
      }>;
      ports: Array<number>;
      certificate?: string;
      encrypted?: {
        key_id: string;
        data: string;
      };
      is_changeable?: boolean;
      [field: string]: unknown;
    };
    /** in a snapshot: the anonymous volumes that were saved with the sandbox */
    saved_volumes?: Array<{
      size_bytes: number;
      mounts: Array<{
        /** folder in which the sandbox sees the volume; created if necessary */
        path: string;
        read_only?: boolean;
      }>;
    }>;
    /** in a snapshot: the main command that was started in the saved sandbox */
    main_command?: {
      /** the program and its arguments */
      command: Array<string>;
      /** name or number, optionally with :group; default: the template's user */
      user?: string;
      /** default: the template's working directory */
      working_dir?: string;
      /** keeps the command's standard input open; otherwise the command gets no input */
      stdin?: boolean;
      /** runs the command in a terminal of this size */
      terminal?: {
        columns: number;
        rows: number;
      };
      /** signal that a stop sends first; default: SIGTERM */
      stop_signal?: number;
      /** default of grace_s in a stop */
      stop_grace_s?: number;
      health_check?: {
        /** exit code 0 means healthy */
        command: Array<string>;
        /** default: 30 s */
        interval_ms?: number;
        /** default: 30 s */
        timeout_ms?: number;
        /** time after the start in which failed checks do not count */
        start_period_ms?: number;
        /** interval during the start period; default: 5 s */
        start_interval_ms?: number;
        /** number of failed checks in a row after which the sandbox is unhealthy; default: 3 */
        retries?: number;
      };
      /** holds the whole command if it is too long for the field `command` */
      long?: {
        command: Array<string>;
        [field: string]: unknown;
      };
      [field: string]: unknown;
    };
    cube_network_config?: {
      /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
      allow_internet_access?: boolean;
      /** addresses, networks and domains that may be reached, whatever deny_out says */
      allow_out?: Array<string>;
      /** addresses and networks that can't be reached */
      deny_out?: Array<string>;
    };
    /** rule sets inherited from earlier templates; a destination must pass every set, besides cube_network_config */
    inherited_network?: Array<{
      /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
      allow_internet_access?: boolean;
      /** addresses, networks and domains that may be reached, whatever deny_out says */
      allow_out?: Array<string>;
      /** addresses and networks that can't be reached */
      deny_out?: Array<string>;
    }>;
    /** the gateway does not reach servers that listen only on the guest's loopback */
    hide_localhost?: boolean;
    /** in a snapshot: the value with which the saved sandbox was started */
    default_network?: boolean;
    /** in a snapshot: the saved sandbox's own rules, if that sandbox was cut off from the outside */
    suspended_network?: {
      /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
      allow_internet_access?: boolean;
      /** addresses, networks and domains that may be reached, whatever deny_out says */
      allow_out?: Array<string>;
      /** addresses and networks that can't be reached */
      deny_out?: Array<string>;
    };
    /** a token with the role `use` has set cube_network_config, so that role may also change it in this sandbox */
    network_narrowed?: boolean;
    [field: string]: unknown;
  };
};

export type RestoreProgress = {
  /** templates and snapshots from this node's last restore that are ready for use */
  ready: number;
  waiting: number;
  failed: Array<{
    template_id: string;
    reason: string;
  }>;
};

export type Restored = {
  /** number of templates that were added; the other counts also mean added objects */
  templates: number;
  snapshots: number;
  tags: number;
  tokens: number;
  /** absent for a backup without volumes */
  volumes?: number;
  /** volumes that the backup has, and the cluster still lacks */
  failed_volumes?: Array<{
    /** [PROJECT/]NAME */
    name: string;
    /** the volume's node at the time of the backup */
    node_id: string;
    reason: string;
  }>;
  /** absent for a backup without sandboxes */
  sandboxes?: number;
  /** sandboxes that the backup has, and the cluster still lacks */
  failed_sandboxes?: Array<{
    sandbox_id: string;
    /** [PROJECT/]NAME */
    name?: string;
    /** the sandbox's node at the time of the backup */
    node_id: string;
    reason: string;
  }>;
  warnings: Array<string>;
};

export type ResumeProjectRequest = {
  /** longest wait for the nodes to confirm; default: 30 */
  timeout_s?: number | undefined;
};

export type ResumeSandboxRequest = {
  /** boots a paused sandbox from its disk, without its memory */
  boot?: boolean | undefined;
  /** seconds from now; never moves the end of a running sandbox to an earlier time */
  timeout_s?: number | undefined;
};

export type RetentionReport = {
  dry_run: boolean;
  in_touch: boolean;
  held_back?: string;
  policy: {
    keep_last: number;
    unused_ttl_ms: number;
  };
  grace_ms?: number;
  items: Array<{
    template_id: string;
    status: string;
    line: string;
    created_at: string;
    last_used_at: string;
    reason: "superseded" | "unused";
    kept_by: string;
    announced_at?: string;
    due_at?: string;
    deleted: boolean;
    error?: string;
  }>;
};

export type RollbackRequest = {
  snapshot_id: string;
  request_id?: string | undefined;
};

export type RollbackTagRequest = {
  /** roll back only if the tag points to this template */
  expected_template_id?: string | undefined;
};

export type RollbackVolumeRequest = {
  /** name of one of the volume's snapshots */
  snapshot: string;
};

export type RunBatchRequest = {
  template_id: string;
  labels?: Record<string, string> | undefined;
  /** environment variables of commands in the sandbox, added to those of the template */
  env?: Record<string, string> | undefined;
  /** changes of the template's network rules; the role `use` can only add restrictions */
  network?: NetworkConfig | undefined;
  /** secrets, HTTP rules and an upstream proxy for the sandbox's outgoing requests, besides those of its snapshot */
  egress?: {
    /** put before the present rules, which stay unless a new rule covers them. The first rule that matches decides; a request without a match is allowed */
    rules?: ReadonlyArray<{
      /** name in the request log; default: the rule's position */
      name?: string | undefined;
      action: "allow" | "deny";
      /** default: all hosts */
      host?: string | undefined;
      scheme?: "http" | "https" | undefined;
      /** default: all methods */
      methods?: ReadonlyArray<string> | undefined;
      /** * stands for any characters, also for /; default: all paths */
      path?: string | undefined;
      /** headers to set in HTTPS requests; a value may contain ${secrets.NAME}. Responses of the API hide the values */
      headers?: Record<string, string> | undefined;
      /** values that are masked in responses, as secrets are */
      hidden_values?: ReadonlyArray<string> | undefined;
    }> | undefined;
    /** upstream proxy for all TCP connections that the network rules allow */
    proxy?: {
      url: string;
      /** connects to the proxy by TLS, as https:// does */
      tls?: {
        ca?: string | undefined;
        server_name?: string | undefined;
      } | undefined;
    } | undefined;
    /** true first removes the present rules and the proxy */
    replace?: boolean | undefined;
    secrets?: ReadonlyArray<{
      name: string;
      /** environment variable that gets the placeholder; default: the secret's name in capitals, with _ for dots and dashes */
      variable?: string | undefined;
    }> | undefined;
  } | undefined;
  /** everybody who reaches a node may use the sandbox's ports, without a token */
  public_ports?: boolean | undefined;
  /** Host header of requests to the sandbox's ports; ${PORT} stands for the port */
  request_host?: string | undefined;
  /** ports that speak HTTPS; their certificates are not checked */
  https_ports?: ReadonlyArray<number> | undefined;
  /** the gateway does not reach servers that listen only on the guest's loopback; forks, snapshots and commits keep this */
  hide_localhost?: boolean | undefined;
  /** ports that the sandbox's node forwards from 127.0.0.1, besides those of the template */
  ports?: ReadonlyArray<{
    port: number;
    /** needs a token without a project and with the role `write`; default: a free port */
    host_port?: number | undefined;
  }> | undefined;
  /** volumes to attach as disks. All must be on one node, where the sandbox then starts. A volume can have either one writer or many readers */
  volumes?: ReadonlyArray<{
    /** name of a volume */
    name: string;
    /** folder in which the sandbox sees the volume; created if necessary */
    path: string;
    /** many sandboxes can read a volume at once, as long as no sandbox writes to it */
    read_only?: boolean | undefined;
  }> | undefined;
  /** volumes that other sandboxes may use at the same time; not together with `volumes` */
  mounts?: ReadonlyArray<{
    /** name of a volume */
    name: string;
    /** folder in which the sandbox sees the volume; created if necessary */
    path: string;
    read_only?: boolean | undefined;
    /** a folder or file in the volume, which is mounted instead of the whole volume; it must exist at the start */
    subpath?: string | undefined;
    /** an empty volume gets the files, owner and mode that the image has at the path; applies only until the main command first starts */
    fill?: boolean | undefined;
    /** the volume belongs to the sandbox; delete_when, or a deletion with volumes=true, deletes both */
    anonymous?: boolean | undefined;
    /** creates the volume on the sandbox's node, unless the volume exists */
    create?: {
      labels?: Record<string, string> | undefined;
      /** maximum size; the volume takes space only as it is filled. Default: 10 GiB, or half of the project's free disk quota if that is below 11 GiB */
      size_bytes?: number | undefined;
    } | undefined;
  }> | undefined;
  /** volumes that stand for folders which the client serves through `guest.folders`. They are not mounted, but their needed_by lists the sandbox */
  served_volumes?: ReadonlyArray<string> | undefined;
  /** the client program that manages the object; this grants no access */
  owner?: {
    /** such as docker or mcp */
    client: string;
    /** tells instances of that client apart */
    id?: string | undefined;
  } | undefined;
  /** starts a temporary guest that only gives access to the files of its image or mounts, without a command or a network. The guest is deleted when its last lease ends, or after 30 seconds without use */
  purpose?: "image" | "volume" | undefined;
  /** processors, such as 2 or "1500m"; default: the template's processors */
  cpus?: number | string | undefined;
  /** such as 512Mi or 2g; default: the template's memory */
  memory?: string | undefined;
  /** a resize must be able to reach this many processors */
  max_cpus?: number | string | undefined;
  /** a resize must be able to reach this much memory */
  max_memory?: string | undefined;
  /** starts without the template's command, unless that command already runs in the saved guest */
  idle?: boolean | undefined;
  /** boots from the disk of the snapshot or template, which also works on a node that cannot run the saved memory */
  boot?: boolean | undefined;
  /** such as linux/arm64; default: the architecture that the chosen node prefers */
  platform?: string | undefined;
  /** false: syncs in the guest return at once, and a power cut may damage the sandbox's disk */
  disk_sync?: boolean | undefined;
  /** hard limits, which the sandbox's forks, snapshots and commits keep; default: none */
  limits?: {
    /** processor time; 1000 is one processor. Needs cgroups on the node */
    cpu_millis?: number | undefined;
    /** bytes read and written per second, on the sandbox's disk and volumes together */
    disk_bytes_per_s?: number | undefined;
    /** read and write requests per second, on the sandbox's disk and volumes together */
    disk_iops?: number | undefined;
    /** bytes per second through the sandbox's network card, in each direction */
    network_bytes_per_s?: number | undefined;
  } | undefined;
  /** id of the only node that may start the sandboxes, or self */
  node?: string | undefined;
  /** labels that the sandbox's node must have */
  node_labels?: Record<string, string> | undefined;
  /** private networks that the sandbox joins, all of its own project */
  networks?: ReadonlyArray<{
    /** further names, besides the sandbox's name and host name */
    aliases?: ReadonlyArray<string> | undefined;
    /** default: the first free address */
    address?: string | undefined;
    /** further names of other members, which only this sandbox sees */
    links?: ReadonlyArray<{
      name: string;
      alias: string;
    }> | undefined;
    /** the guest resolves members' names at 127.0.0.11, and eth0 gets this network's address; default: true with `guest.container` */
    name_server?: boolean | undefined;
    name: string;
  }> | undefined;
  /** false: the sandbox reaches the outside only while it is in a network that is not internal; true: also while it is only in internal networks. Its network rules apply either way */
  default_network?: boolean | undefined;
  /** the main command. It does not run until POST /v1/sandboxes/{id}/start or /v1/sandboxes/{id}/main */
  main?: {
    /** the program and its arguments; each must be below 128 KiB, and together with the environment they may have 2 MiB */
    command: ReadonlyArray<string>;
    /** name or number, optionally with :group; default: the template's user */
    user?: string | undefined;
    /** default: the template's working directory */
    working_dir?: string | undefined;
    /** keeps the command's standard input open; otherwise the command gets no input */
    stdin?: boolean | undefined;
    /** runs the command in a terminal of this size */
    terminal?: {
      columns: number;
      rows: number;
    } | undefined;
    /** signal that a stop sends first; default: SIGTERM */
    stop_signal?: number | undefined;
    /** default of grace_s in a stop */
    stop_grace_s?: number | undefined;
    health_check?: {
      /** exit code 0 means healthy */
      command: ReadonlyArray<string>;
      /** default: 30 s */
      interval_ms?: number | undefined;
      /** default: 30 s */
      timeout_ms?: number | undefined;
      /** time after the start in which failed checks do not count */
      start_period_ms?: number | undefined;
      /** interval during the start period; default: 5 s */
      start_interval_ms?: number | undefined;
      /** number of failed checks in a row after which the sandbox is unhealthy; default: 3 */
      retries?: number | undefined;
    } | undefined;
  } | undefined;
  /** names, mounts and limits inside the guest */
  guest?: {
    /** default: the sandbox's id */
    hostname?: string | undefined;
    domain_name?: string | undefined;
    /** MAC address of eth0 */
    mac_address?: string | undefined;
    /** added to /etc/hosts */
    hosts?: ReadonlyArray<{
      name: string;
      address: string;
    }> | undefined;
    /** name servers, which the network rules must allow */
    dns?: ReadonlyArray<string> | undefined;
    dns_search?: ReadonlyArray<string> | undefined;
    dns_options?: ReadonlyArray<string> | undefined;
    /** folders in the guest's memory */
    tmpfs?: ReadonlyArray<{
      path: string;
      /** options as for mount(8); default: noexec,nosuid,nodev */
      options?: string | undefined;
    }> | undefined;
    /** size of /dev/shm; default: half of the memory */
    shm_bytes?: number | undefined;
    /** size of the log; default: 64 MiB */
    log_bytes?: number | undefined;
    /** while the daemon is down, the command blocks instead of losing output */
    log_blocking?: boolean | undefined;
    /** mounts the root file system read-only */
    read_only?: boolean | undefined;
    /** created if missing, and writable in spite of read_only */
    writable_folders?: ReadonlyArray<string> | undefined;
    /** folders that a client serves through POST /v1/sandboxes/{id}/folder; the main command starts when they are mounted */
    folders?: ReadonlyArray<{
      path: string;
      is_file?: boolean | undefined;
      read_only?: boolean | undefined;
    }> | undefined;
    /** an empty volume gets the files and the owner that the image has at the mount's path */
    fill_volumes?: boolean | undefined;
    /** resource limits of commands; -1: no limit */
    ulimits?: ReadonlyArray<{
      name: "cpu" | "fsize" | "data" | "stack" | "core" | "rss" | "nproc" | "nofile" | "memlock" | "as" | "locks" | "sigpending" | "msgqueue" | "nice" | "rtprio" | "rttime";
      soft: number;
      hard: number;
    }> | undefined;
    /** maximum number of processes and threads of all commands together */
    pids_limit?: number | undefined;
    /** runs the main command as process 1 in a cgroup; the cgroup's limits determine the sandbox's default size */
    container?: {
      /** memory.max of the container's cgroup */
      memory_bytes?: number | undefined;
      /** cpu.max of the container's cgroup; 1000 is one processor */
      cpu_millis?: number | undefined;
      /** process 1 is an init that runs the command */
      init?: boolean | undefined;
    } | undefined;
    /** supplementary groups of commands, by name or number */
    groups?: ReadonlyArray<string> | undefined;
    sysctls?: Record<string, string> | undefined;
  } | undefined;
  /** the client's own data, which GET /v1/sandboxes/{id}/config returns; not for secrets */
  client_data?: string | undefined;
  /** the sandboxes are called NAME-1, NAME-2, … */
  name?: string | undefined;
  /** seconds after which the sandbox ends; default: no timeout */
  timeout_s?: number | undefined;
  /** the sandbox also times out after this many seconds without use of its processes, files or ports */
  idle_timeout_s?: number | undefined;
  /** delete (default), or pause, which keeps memory and disk; stop is the older name of delete */
  on_timeout?: "delete" | "pause" | "stop" | undefined;
  /** filesystem saves only the disk, so a resume boots the sandbox; default: full */
  timeout_pause_mode?: "full" | "filesystem" | undefined;
  /** the sandbox is deleted when it has been paused or stopped for this many seconds */
  delete_after_s?: number | undefined;
  /** stopped: the sandbox is deleted when it stops. detached: also when the client that started its main command leaves. After a lost connection the command may finish, unless it awaits input or has not started: the sandbox is then deleted after four minutes */
  delete_when?: "stopped" | "detached" | undefined;
  /** restart policy for a sandbox that has stopped, as in docker; default: no */
  restart?: string | undefined;
  /** resumes the paused sandbox when somebody uses its processes, files or ports */
  auto_resume?: boolean | undefined;
  /** the timeout after an automatic resume; default: timeout_s */
  auto_resume_timeout_s?: number | undefined;
  /** idle seconds after which the sandbox is saved to disk until its next use; its status stays RUNNING. 0: never. Default: the setting of its template, else of its project, else never */
  sleep_after_s?: number | undefined;
  /** each pause copies the sandbox to another node, so that it can continue if its own node is lost. Default: the setting of its template, else of its project, else false */
  durable?: boolean | undefined;
  /** makes the sandbox durable, and also copies it at this interval while it runs; 0: never */
  checkpoint_every_s?: number | undefined;
  /** number of sandboxes */
  count: number;
};

export type RunSandboxRequest = {
  template_id: string;
  sandbox_id?: string | undefined;
  labels?: Record<string, string> | undefined;
  /** environment variables of commands in the sandbox, added to those of the template */
  env?: Record<string, string> | undefined;
  /** changes of the template's network rules; the role `use` can only add restrictions */
  network?: NetworkConfig | undefined;
  /** secrets, HTTP rules and an upstream proxy for the sandbox's outgoing requests, besides those of its snapshot */
  egress?: {
    /** put before the present rules, which stay unless a new rule covers them. The first rule that matches decides; a request without a match is allowed */
    rules?: ReadonlyArray<{
      /** name in the request log; default: the rule's position */
      name?: string | undefined;
      action: "allow" | "deny";
      /** default: all hosts */
      host?: string | undefined;
      scheme?: "http" | "https" | undefined;
      /** default: all methods */
      methods?: ReadonlyArray<string> | undefined;
      /** * stands for any characters, also for /; default: all paths */
      path?: string | undefined;
      /** headers to set in HTTPS requests; a value may contain ${secrets.NAME}. Responses of the API hide the values */
      headers?: Record<string, string> | undefined;
      /** values that are masked in responses, as secrets are */
      hidden_values?: ReadonlyArray<string> | undefined;
    }> | undefined;
    /** upstream proxy for all TCP connections that the network rules allow */
    proxy?: {
      url: string;
      /** connects to the proxy by TLS, as https:// does */
      tls?: {
        ca?: string | undefined;
        server_name?: string | undefined;
      } | undefined;
    } | undefined;
    /** true first removes the present rules and the proxy */
    replace?: boolean | undefined;
    secrets?: ReadonlyArray<{
      name: string;
      /** environment variable that gets the placeholder; default: the secret's name in capitals, with _ for dots and dashes */
      variable?: string | undefined;
    }> | undefined;
  } | undefined;
  /** everybody who reaches a node may use the sandbox's ports, without a token */
  public_ports?: boolean | undefined;
  /** Host header of requests to the sandbox's ports; ${PORT} stands for the port */
  request_host?: string | undefined;
  /** ports that speak HTTPS; their certificates are not checked */
  https_ports?: ReadonlyArray<number> | undefined;
  /** the gateway does not reach servers that listen only on the guest's loopback; forks, snapshots and commits keep this */
  hide_localhost?: boolean | undefined;
  /** ports that the sandbox's node forwards from 127.0.0.1, besides those of the template */
  ports?: ReadonlyArray<{
    port: number;
    /** needs a token without a project and with the role `write`; default: a free port */
    host_port?: number | undefined;
  }> | undefined;
  /** volumes to attach as disks. All must be on one node, where the sandbox then starts. A volume can have either one writer or many readers */
  volumes?: ReadonlyArray<{
    /** name of a volume */
    name: string;
    /** folder in which the sandbox sees the volume; created if necessary */
    path: string;
    /** many sandboxes can read a volume at once, as long as no sandbox writes to it */
    read_only?: boolean | undefined;
  }> | undefined;
  /** volumes that other sandboxes may use at the same time; not together with `volumes` */
  mounts?: ReadonlyArray<{
    /** name of a volume */
    name: string;
    /** folder in which the sandbox sees the volume; created if necessary */
    path: string;
    read_only?: boolean | undefined;
    /** a folder or file in the volume, which is mounted instead of the whole volume; it must exist at the start */
    subpath?: string | undefined;
    /** an empty volume gets the files, owner and mode that the image has at the path; applies only until the main command first starts */
    fill?: boolean | undefined;
    /** the volume belongs to the sandbox; delete_when, or a deletion with volumes=true, deletes both */
    anonymous?: boolean | undefined;
    /** creates the volume on the sandbox's node, unless the volume exists */
    create?: {
      labels?: Record<string, string> | undefined;
      /** maximum size; the volume takes space only as it is filled. Default: 10 GiB, or half of the project's free disk quota if that is below 11 GiB */
      size_bytes?: number | undefined;
    } | undefined;
  }> | undefined;
  /** volumes that stand for folders which the client serves through `guest.folders`. They are not mounted, but their needed_by lists the sandbox */
  served_volumes?: ReadonlyArray<string> | undefined;
  /** the client program that manages the object; this grants no access */
  owner?: {
    /** such as docker or mcp */
    client: string;
    /** tells instances of that client apart */
    id?: string | undefined;
  } | undefined;
  /** starts a temporary guest that only gives access to the files of its image or mounts, without a command or a network. The guest is deleted when its last lease ends, or after 30 seconds without use */
  purpose?: "image" | "volume" | undefined;
  /** processors, such as 2 or "1500m"; default: the template's processors */
  cpus?: number | string | undefined;
  /** such as 512Mi or 2g; default: the template's memory */
  memory?: string | undefined;
  /** a resize must be able to reach this many processors */
  max_cpus?: number | string | undefined;
  /** a resize must be able to reach this much memory */
  max_memory?: string | undefined;
  /** starts without the template's command, unless that command already runs in the saved guest */
  idle?: boolean | undefined;
  /** boots from the disk of the snapshot or template, which also works on a node that cannot run the saved memory */
  boot?: boolean | undefined;
  /** such as linux/arm64; default: the architecture that the chosen node prefers */
  platform?: string | undefined;
  /** false: syncs in the guest return at once, and a power cut may damage the sandbox's disk */
  disk_sync?: boolean | undefined;
  /** hard limits, which the sandbox's forks, snapshots and commits keep; default: none */
  limits?: {
    /** processor time; 1000 is one processor. Needs cgroups on the node */
    cpu_millis?: number | undefined;
    /** bytes read and written per second, on the sandbox's disk and volumes together */
    disk_bytes_per_s?: number | undefined;
    /** read and write requests per second, on the sandbox's disk and volumes together */
    disk_iops?: number | undefined;
    /** bytes per second through the sandbox's network card, in each direction */
    network_bytes_per_s?: number | undefined;
  } | undefined;
  /** id of the only node that may start the sandbox, or self; any: the scheduler chooses. Default: the node that gets the request, or another node if that node cannot start the sandbox */
  node?: string | undefined;
  /** labels that the sandbox's node must have */
  node_labels?: Record<string, string> | undefined;
  /** private networks that the sandbox joins, all of its own project */
  networks?: ReadonlyArray<{
    /** further names, besides the sandbox's name and host name */
    aliases?: ReadonlyArray<string> | undefined;
    /** default: the first free address */
    address?: string | undefined;
    /** further names of other members, which only this sandbox sees */
    links?: ReadonlyArray<{
      name: string;
      alias: string;
    }> | undefined;
    /** the guest resolves members' names at 127.0.0.11, and eth0 gets this network's address; default: true with `guest.container` */
    name_server?: boolean | undefined;
    name: string;
  }> | undefined;
  /** false: the sandbox reaches the outside only while it is in a network that is not internal; true: also while it is only in internal networks. Its network rules apply either way */
  default_network?: boolean | undefined;
  /** the main command. It does not run until POST /v1/sandboxes/{id}/start or /v1/sandboxes/{id}/main */
  main?: {
    /** the program and its arguments; each must be below 128 KiB, and together with the environment they may have 2 MiB */
    command: ReadonlyArray<string>;
    /** name or number, optionally with :group; default: the template's user */
    user?: string | undefined;
    /** default: the template's working directory */
    working_dir?: string | undefined;
    /** keeps the command's standard input open; otherwise the command gets no input */
    stdin?: boolean | undefined;
    /** runs the command in a terminal of this size */
    terminal?: {
      columns: number;
      rows: number;
    } | undefined;
    /** signal that a stop sends first; default: SIGTERM */
    stop_signal?: number | undefined;
    /** default of grace_s in a stop */
    stop_grace_s?: number | undefined;
    health_check?: {
      /** exit code 0 means healthy */
      command: ReadonlyArray<string>;
      /** default: 30 s */
      interval_ms?: number | undefined;
      /** default: 30 s */
      timeout_ms?: number | undefined;
      /** time after the start in which failed checks do not count */
      start_period_ms?: number | undefined;
      /** interval during the start period; default: 5 s */
      start_interval_ms?: number | undefined;
      /** number of failed checks in a row after which the sandbox is unhealthy; default: 3 */
      retries?: number | undefined;
    } | undefined;
  } | undefined;
  /** names, mounts and limits inside the guest */
  guest?: {
    /** default: the sandbox's id */
    hostname?: string | undefined;
    domain_name?: string | undefined;
    /** MAC address of eth0 */
    mac_address?: string | undefined;
    /** added to /etc/hosts */
    hosts?: ReadonlyArray<{
      name: string;
      address: string;
    }> | undefined;
    /** name servers, which the network rules must allow */
    dns?: ReadonlyArray<string> | undefined;
    dns_search?: ReadonlyArray<string> | undefined;
    dns_options?: ReadonlyArray<string> | undefined;
    /** folders in the guest's memory */
    tmpfs?: ReadonlyArray<{
      path: string;
      /** options as for mount(8); default: noexec,nosuid,nodev */
      options?: string | undefined;
    }> | undefined;
    /** size of /dev/shm; default: half of the memory */
    shm_bytes?: number | undefined;
    /** size of the log; default: 64 MiB */
    log_bytes?: number | undefined;
    /** while the daemon is down, the command blocks instead of losing output */
    log_blocking?: boolean | undefined;
    /** mounts the root file system read-only */
    read_only?: boolean | undefined;
    /** created if missing, and writable in spite of read_only */
    writable_folders?: ReadonlyArray<string> | undefined;
    /** folders that a client serves through POST /v1/sandboxes/{id}/folder; the main command starts when they are mounted */
    folders?: ReadonlyArray<{
      path: string;
      is_file?: boolean | undefined;
      read_only?: boolean | undefined;
    }> | undefined;
    /** an empty volume gets the files and the owner that the image has at the mount's path */
    fill_volumes?: boolean | undefined;
    /** resource limits of commands; -1: no limit */
    ulimits?: ReadonlyArray<{
      name: "cpu" | "fsize" | "data" | "stack" | "core" | "rss" | "nproc" | "nofile" | "memlock" | "as" | "locks" | "sigpending" | "msgqueue" | "nice" | "rtprio" | "rttime";
      soft: number;
      hard: number;
    }> | undefined;
    /** maximum number of processes and threads of all commands together */
    pids_limit?: number | undefined;
    /** runs the main command as process 1 in a cgroup; the cgroup's limits determine the sandbox's default size */
    container?: {
      /** memory.max of the container's cgroup */
      memory_bytes?: number | undefined;
      /** cpu.max of the container's cgroup; 1000 is one processor */
      cpu_millis?: number | undefined;
      /** process 1 is an init that runs the command */
      init?: boolean | undefined;
    } | undefined;
    /** supplementary groups of commands, by name or number */
    groups?: ReadonlyArray<string> | undefined;
    sysctls?: Record<string, string> | undefined;
  } | undefined;
  /** the client's own data, which GET /v1/sandboxes/{id}/config returns; not for secrets */
  client_data?: string | undefined;
  /** can be used instead of the id; unique among the sandboxes of a project */
  name?: string | undefined;
  /** seconds after which the sandbox ends; default: no timeout */
  timeout_s?: number | undefined;
  /** the sandbox also times out after this many seconds without use of its processes, files or ports */
  idle_timeout_s?: number | undefined;
  /** delete (default), or pause, which keeps memory and disk; stop is the older name of delete */
  on_timeout?: "delete" | "pause" | "stop" | undefined;
  /** filesystem saves only the disk, so a resume boots the sandbox; default: full */
  timeout_pause_mode?: "full" | "filesystem" | undefined;
  /** the sandbox is deleted when it has been paused or stopped for this many seconds */
  delete_after_s?: number | undefined;
  /** stopped: the sandbox is deleted when it stops. detached: also when the client that started its main command leaves. After a lost connection the command may finish, unless it awaits input or has not started: the sandbox is then deleted after four minutes */
  delete_when?: "stopped" | "detached" | undefined;
  /** restart policy for a sandbox that has stopped, as in docker; default: no */
  restart?: string | undefined;
  /** resumes the paused sandbox when somebody uses its processes, files or ports */
  auto_resume?: boolean | undefined;
  /** the timeout after an automatic resume; default: timeout_s */
  auto_resume_timeout_s?: number | undefined;
  /** idle seconds after which the sandbox is saved to disk until its next use; its status stays RUNNING. 0: never. Default: the setting of its template, else of its project, else never */
  sleep_after_s?: number | undefined;
  /** each pause copies the sandbox to another node, so that it can continue if its own node is lost. Default: the setting of its template, else of its project, else false */
  durable?: boolean | undefined;
  /** makes the sandbox durable, and also copies it at this interval while it runs; 0: never */
  checkpoint_every_s?: number | undefined;
};

export type RuntimeRef = {
  id: number;
  snapshot_id: string;
  sandbox_id: string;
  node_id: string;
  node_ip: string;
  binding_type: string;
  sandbox_gen: number;
  status: "ACTIVE" | "RELEASED";
  release_reason?: string;
  attached_at: string;
  released_at?: string;
  last_seen_at: string;
  last_error: string;
  source: "driver" | "runtime";
  [field: string]: unknown;
};

export type Sandbox = {
  sandbox_id: string;
  name?: string;
  /** the project that owns this object */
  project?: string;
  template_id: string;
  generation?: number;
  snapshot_id?: string;
  /** present for a fork: the original sandbox */
  forked_from?: string;
  node_id: string;
  /** the sandbox's node before its last move */
  moved_from?: string;
  /** number of moves between nodes; absent if there were none */
  move_count?: number;
  /** node labels that the start request demanded; they also limit the sandbox's moves */
  node_labels?: Record<string, string>;
  status: "STARTING" | "RUNNING" | "PAUSED" | "STOPPED" | "DELETED";
  /** the problem, if the sandbox exists but cannot be used */
  note?: string;
  /** only in lists: the sandbox's node does not respond, so `status` is the last known status */
  unreachable?: boolean;
  /** the sandbox's network rules; absent if it has none */
  network?: {
    /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
    allow_internet_access?: boolean;
    /** addresses, networks and domains that may be reached, whatever deny_out says */
    allow_out?: Array<string>;
    /** addresses and networks that can't be reached */
    deny_out?: Array<string>;
  };
  /** the sandbox's secrets, HTTP rules and upstream proxy, without secret values */
  egress?: {
    /** the first rule that matches decides; a request without a match is allowed */
    rules?: Array<{
      /** name in the request log; default: the rule's position */
      name?: string;
      action: "allow" | "deny";
      /** default: all hosts */
      host?: string;
      scheme?: "http" | "https";
      /** default: all methods */
      methods?: Array<string>;
      /** * stands for any characters, also for /; default: all paths */
      path?: string;
      /** headers to set in HTTPS requests; a value may contain ${secrets.NAME}. Responses of the API hide the values */
      headers?: Record<string, string>;
      /** values that are masked in responses, as secrets are */
      hidden_values?: Array<string>;
    }>;
    /** upstream proxy for all TCP connections that the network rules allow */
    proxy?: {
      url: string;
      /** connects to the proxy by TLS, as https:// does */
      tls?: {
        ca?: string;
        server_name?: string;
      };
    };
    secrets?: Array<{
      name: string;
      /** environment variable that gets the placeholder; default: the secret's name in capitals, with _ for dots and dashes */
      variable?: string;
    }>;
  };
  /** the sandbox's own network rules, while its private networks cut it off from the outside. They apply again when it joins a network that is not internal */
  suspended_network?: {
    /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
    allow_internet_access?: boolean;
    /** addresses, networks and domains that may be reached, whatever deny_out says */
    allow_out?: Array<string>;
    /** addresses and networks that can't be reached */
    deny_out?: Array<string>;
  };
  /** network rules from the sandbox's template that a token with the role `use` could not replace. A destination must pass every set, and `network` too */
  inherited_network?: Array<{
    /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
    allow_internet_access?: boolean;
    /** addresses, networks and domains that may be reached, whatever deny_out says */
    allow_out?: Array<string>;
    /** addresses and networks that can't be reached */
    deny_out?: Array<string>;
  }>;
  /** the volumes that were attached as disks at the sandbox's last start */
  volumes?: Array<{
    /** name of a volume */
    name: string;
    /** folder in which the sandbox sees the volume; created if necessary */
    path: string;
    /** many sandboxes can read a volume at once, as long as no sandbox writes to it */
    read_only?: boolean;
  }>;
  /** volumes that other sandboxes may use at the same time */
  mounts?: Array<{
    /** name of a volume */
    name: string;
    /** folder in which the sandbox sees the volume; created if necessary */
    path: string;
    read_only?: boolean;
    /** a folder or file in the volume, which is mounted instead of the whole volume; it must exist at the start */
    subpath?: string;
    /** an empty volume gets the files, owner and mode that the image has at the path; applies only until the main command first starts */
    fill?: boolean;
    /** the volume belongs to the sandbox; delete_when, or a deletion with volumes=true, deletes both */
    anonymous?: boolean;
  }>;
  /** volumes that are not mounted, but stand for folders which a client serves */
  served_volumes?: Array<string>;
  /** volumes that are not mounted yet, because their files are still in a container's folder */
  deferred_mounts?: Array<{
    /** name of a volume */
    name: string;
    /** folder in which the sandbox sees the volume; created if necessary */
    path: string;
    read_only?: boolean;
    /** a folder or file in the volume, which is mounted instead of the whole volume; it must exist at the start */
    subpath?: string;
    /** an empty volume gets the files, owner and mode that the image has at the path; applies only until the main command first starts */
    fill?: boolean;
    /** the volume belongs to the sandbox; delete_when, or a deletion with volumes=true, deletes both */
    anonymous?: boolean;
  }>;
  /** the client program that manages the object; this grants no access */
  owner?: {
    /** such as docker or mcp */
    client: string;
    /** tells instances of that client apart */
    id?: string;
  };
  /** present for a temporary guest that gives access to files: volume or image */
  purpose?: string;
  /** present while a stopped sandbox is booted without its command, as by POST /v1/sandboxes/{id}/lease; the guest stops when the last lease ends */
  lease?: {
    /** the sandbox's restart policy applies again when the last lease ends */
    restarts: boolean;
  };
  /** a problem that does not keep the sandbox from being used */
  warning?: string;
  /** why the sandbox ended */
  end?: {
    reason: "exited" | "out_of_memory" | "powered_off" | "timed_out" | "killed" | "node_lost" | "unknown";
    exit_code?: number;
    /** the signal that killed the sandbox's command */
    signal?: number;
    /** a stop of the sandbox has sent that signal */
    by_stop?: boolean;
    detail?: string;
    /** present if the node stopped the guest for writing too much: `disk_quota` is the project's quota, and `disk_reserve`, for a build's guest, is the node's last free space */
    exceeded?: string;
    at: string;
    [field: string]: unknown;
  };
  /** state of the main command; present if a client has set one */
  main?: {
    /** the main command has not been started since the sandbox's last boot */
    pending?: boolean;
    /** when the main command was last started */
    started_at?: string;
    /** with delete_when: detached, the command awaits no input, and so may finish without a client that has lost its connection */
    runs_unattended?: boolean;
    /** how the main command ended before the sandbox's last boot */
    earlier_end?: {
      reason: "exited" | "out_of_memory" | "powered_off" | "timed_out" | "killed" | "node_lost" | "unknown";
      exit_code?: number;
      /** the signal that killed the sandbox's command */
      signal?: number;
      /** a stop of the sandbox has sent that signal */
      by_stop?: boolean;
      detail?: string;
      /** present if the node stopped the guest for writing too much: `disk_quota` is the project's quota, and `disk_reserve`, for a build's guest, is the node's last free space */
      exceeded?: string;
      at: string;
      [field: string]: unknown;
    };
    /** why the main command could not be started */
    error?: {
      code: string;
      detail: string;
    };
    /** present if the main command has a health check */
    health?: "starting" | "healthy" | "unhealthy";
    [field: string]: unknown;
  };
  /** the goal of an unfinished start; absent once the start has ended */
  wanted?: {
    /** command: a guest that runs the command; idle: a guest without the command; stopped: no guest, because a stop has cancelled the start */
    state: "command" | "idle" | "stopped";
    cause: "creation" | "request" | "policy" | "resume" | "rollback" | "lease";
    /** the guest boots without the template's own command */
    boots_idle?: boolean;
    /** the sandbox's timeout, counted from the boot */
    timeout_s?: number;
    /** rest of the grace period of a stop that the host's shutdown interrupted */
    grace_s?: number;
    /** the paused sandbox has yet to boot from its disk */
    resumes?: boolean;
    /** the networks that the sandbox has yet to join, and the role of the caller that created the sandbox */
    joins?: {
      networks: Array<{
        /** further names, besides the sandbox's name and host name */
        aliases?: Array<string>;
        /** default: the first free address */
        address?: string;
        /** further names of other members, which only this sandbox sees */
        links?: Array<{
          name: string;
          alias: string;
        }>;
        /** the guest resolves members' names at 127.0.0.11, and eth0 gets this network's address; default: true with `guest.container` */
        name_server?: boolean;
        name: string;
      }>;
      role?: "read" | "use" | "write" | "admin";
    };
    /** why a network has refused the sandbox; the next start tries again */
    join_error?: string;
    [field: string]: unknown;
  };
  /** absent: amd64 */
  architecture?: string;
  /** present if template_id is a variant for another architecture: the id of the main template */
  variant_of?: string;
  /** the sandbox was started with `main`, `guest` or `client_data` */
  has_config?: boolean;
  pid?: number;
  ports: Record<string, {
    host: string;
    port: number;
  }>;
  labels: Record<string, string>;
  timings: Record<string, number>;
  created_at: string;
  /** the caller that started the sandbox, named as in the audit trail */
  started_by?: string;
  /** id of the access token that started the sandbox */
  token_id?: string;
  /** id of the OpenTelemetry trace, if there is one */
  trace_id?: string;
  timeout_s?: number;
  /** when the timeout expires; absent while the sandbox is paused */
  end_at?: string;
  idle_timeout_s?: number;
  /** when the idle timeout expires unless the sandbox is used; present while the sandbox is RUNNING */
  idle_end_at?: string;
  /** pause: the sandbox is paused at its timeout; stop, or absent: the sandbox is deleted */
  on_timeout?: "stop" | "pause";
  auto_resume?: boolean;
  auto_resume_timeout_s?: number;
  delete_after_s?: number;
  /** delete_after_s counts from no earlier time */
  delete_after_set_at?: string;
  delete_when?: "stopped" | "detached";
  /** filesystem saves only the disk, so a resume boots the sandbox; default: full */
  timeout_pause_mode?: "full" | "filesystem";
  /** the restart policy */
  restart?: string;
  /** restarts by the restart policy since the last requested start */
  restart_count?: number;
  /** when the restart policy last restarted the sandbox */
  restarted_at?: string;
  /** why the node paused the sandbox without a request */
  pause_reason?: string;
  /** present while the sandbox sleeps because its node lacks memory; it continues when there is room */
  memory_wait?: {
    /** free memory at which the sandbox continues at once */
    bytes: number;
    /** number of consecutive pauses for lack of memory */
    pauses: number;
    /** number of those pauses in which the sandbox used most of its node's memory */
    fills: number;
  };
  /** why the node could not restart or resume the sandbox */
  restart_error?: string;
  /** the sandbox was stopped on purpose, so its restart policy does not start it again */
  stop_requested?: boolean;
  /** delete_when does not delete the stopped sandbox, because the stop had `keep` or was part of a rollback */
  stop_keeps?: boolean;
  /** present if the sandbox was paused for its host's shutdown, a move or its project's suspension; it then resumes by itself */
  shutdown_pause?: {
    /** when the timeout expires after the resume */
    end_at?: string;
    /** number of failed attempts to resume the sandbox */
    failures?: number;
    /** a move paused the sandbox, so its restart policy does not boot it */
    for_move?: boolean;
    /** the sandbox continues when its project's suspension ends */
    for_suspension?: boolean;
    /** instead of end_at: seconds of the timeout that are left after the resume */
    left_s?: number;
    /** the sandbox was asleep, and sleeps again afterwards */
    was_asleep?: boolean;
  };
  /** suspended time of the project (see its past_suspensions) by which the sandbox's deadlines have already been extended */
  project_suspended_ms?: number;
  /** when the project's last suspension ended; limits on the time paused or stopped count from then on */
  project_resumed_at?: string;
  /** processes that are killed as soon as the sandbox runs again */
  pending_kills?: {
    pids: Array<number>;
    /** identifies the guest in which these processes run */
    guest: string;
  };
  paused_at?: string;
  /** idle seconds after which the sandbox sleeps */
  sleep_after_s?: number;
  /** present while the sandbox sleeps: its status is RUNNING, it has no process, and any use wakes it */
  asleep_since?: string;
  /** the sandbox has a copy outside its node, so it survives the loss of that node */
  durable?: boolean;
  checkpoint_every_s?: number;
  /** the latest copy of a durable sandbox outside its node */
  checkpoint?: {
    taken_at: string;
    /** the sandbox has not run since the checkpoint, so no work would be lost */
    is_current: boolean;
    holders: Array<string>;
    /** size that counts towards the disk quota */
    size_bytes?: number;
  };
  /** present if the sandbox's node was lost and the sandbox continues from a checkpoint; removed at its next pause */
  recovered?: {
    at: string;
    /** when the checkpoint was taken */
    checkpoint_at: string;
    /** the sandbox may have kept running after the checkpoint; that work is lost */
    may_lack_work: boolean;
  };
  /** present for an outdated copy of the sandbox with this id. Another node took that sandbox over while this node was away, and this node kept its own version so that you can rescue files */
  stale_copy_of?: string;
  /** present if the project's max_lifetime_s has set end_at: when the sandbox's own timeout would expire, or null if it has none */
  requested_end_at?: string | null;
  /** when the project's max_paused_s deletes the paused sandbox */
  paused_until?: string;
  /** for a project's sandbox: time of its last start or resume */
  running_since?: string;
  /** for a project's sandbox: seconds that it ran before running_since */
  ran_s?: number;
  /** filesystem saves only the disk, so a resume boots the sandbox; default: full */
  pause_mode?: "full" | "filesystem";
  /** time of the sandbox's last rollback */
  rolled_back_at?: string;
  /** everybody who reaches a node may use the sandbox's ports, without a token */
  public_ports?: boolean;
  /** Host header of requests to the sandbox's ports; ${PORT} stands for the port */
  request_host?: string;
  /** ports that speak HTTPS; their certificates are not checked */
  https_ports?: Array<number>;
  /** the gateway does not reach servers that listen only on the guest's loopback; forks, snapshots and commits keep this */
  hide_localhost?: boolean;
  /** token for the sandbox's ports, to send in E2B-Traffic-Access-Token; shown only to callers who may work in the sandbox */
  traffic_token?: string;
  /** token for envd's protocol at port 49983, to send in X-Access-Token; shown only to callers who may work in the sandbox */
  envd_token?: string;
  cpu_count?: number;
  /** the hard limits in effect, after the project's ceilings have been applied */
  limits?: {
    /** processor time; 1000 is one processor. Needs cgroups on the node */
    cpu_millis?: number;
    /** bytes read and written per second, on the sandbox's disk and volumes together */
    disk_bytes_per_s?: number;
    /** read and write requests per second, on the sandbox's disk and volumes together */
    disk_iops?: number;
    /** bytes per second through the sandbox's network card, in each direction */
    network_bytes_per_s?: number;
    [field: string]: unknown;
  };
  /** the limits that the sandbox asked for; present while a ceiling of its project lowers `limits` */
  requested_limits?: {
    /** processor time; 1000 is one processor. Needs cgroups on the node */
    cpu_millis?: number;
    /** bytes read and written per second, on the sandbox's disk and volumes together */
    disk_bytes_per_s?: number;
    /** read and write requests per second, on the sandbox's disk and volumes together */
    disk_iops?: number;
    /** bytes per second through the sandbox's network card, in each direction */
    network_bytes_per_s?: number;
    [field: string]: unknown;
  };
  /** the project's network rules and ceilings, as the sandbox's node has applied them */
  project_policy?: {
    /** rules that a destination must pass besides each guest's own rules; null: no rules */
    network?: {
      /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
      allow_internet_access?: boolean;
      /** addresses, networks and domains that may be reached, whatever deny_out says */
      allow_out?: Array<string>;
      /** addresses and networks that can't be reached */
      deny_out?: Array<string>;
    } | null;
    /** highest disk_bytes_per_s of each of the project's guests; null: no ceiling */
    max_disk_bytes_per_s?: number | null;
    /** highest disk_iops of each of the project's guests; null: no ceiling */
    max_disk_iops?: number | null;
    /** highest network_bytes_per_s of each of the project's guests; null: no ceiling */
    max_network_bytes_per_s?: number | null;
    [field: string]: unknown;
  };
  memory_mib?: number;
  /** largest number of processors that a resize can reach */
  max_cpu_count?: number;
  /** largest memory size that a resize can reach */
  max_memory_mib?: number;
  /** address range of the network between the guest and its host; absent for 10.0.2.0/24 */
  guest_subnet?: string;
  /** how far the guest's clock was ahead of the host's clock before the last correction */
  clock_offset_ms?: number;
  [field: string]: unknown;
};

export type SandboxConfig = {
  /** `KEY=VALUE`, including the template's variables; if a key is repeated, its last value counts */
  env: Array<string>;
  main?: {
    /** the program and its arguments; each must be below 128 KiB, and together with the environment they may have 2 MiB */
    command: Array<string>;
    /** name or number, optionally with :group; default: the template's user */
    user?: string;
    /** default: the template's working directory */
    working_dir?: string;
    /** keeps the command's standard input open; otherwise the command gets no input */
    stdin?: boolean;
    /** runs the command in a terminal of this size */
    terminal?: {
      columns: number;
      rows: number;
    };
    /** signal that a stop sends first; default: SIGTERM */
    stop_signal?: number;
    /** default of grace_s in a stop */
    stop_grace_s?: number;
    health_check?: {
      /** exit code 0 means healthy */
      command: Array<string>;
      /** default: 30 s */
      interval_ms?: number;
      /** default: 30 s */
      timeout_ms?: number;
      /** time after the start in which failed checks do not count */
      start_period_ms?: number;
      /** interval during the start period; default: 5 s */
      start_interval_ms?: number;
      /** number of failed checks in a row after which the sandbox is unhealthy; default: 3 */
      retries?: number;
    };
  };
  guest?: {
    /** default: the sandbox's id */
    hostname?: string;
    domain_name?: string;
    /** MAC address of eth0 */
    mac_address?: string;
    /** added to /etc/hosts */
    hosts?: Array<{
      name: string;
      address: string;
    }>;
    /** name servers, which the network rules must allow */
    dns?: Array<string>;
    dns_search?: Array<string>;
    dns_options?: Array<string>;
    /** folders in the guest's memory */
    tmpfs?: Array<{
      path: string;
      /** options as for mount(8); default: noexec,nosuid,nodev */
      options?: string;
    }>;
    /** size of /dev/shm; default: half of the memory */
    shm_bytes?: number;
    /** size of the log; default: 64 MiB */
    log_bytes?: number;
    /** while the daemon is down, the command blocks instead of losing output */
    log_blocking?: boolean;
    /** mounts the root file system read-only */
    read_only?: boolean;
    /** created if missing, and writable in spite of read_only */
    writable_folders?: Array<string>;
    /** folders that a client serves through POST /v1/sandboxes/{id}/folder; the main command starts when they are mounted */
    folders?: Array<{
      path: string;
      is_file?: boolean;
      read_only?: boolean;
    }>;
    /** an empty volume gets the files and the owner that the image has at the mount's path */
    fill_volumes?: boolean;
    /** resource limits of commands; -1: no limit */
    ulimits?: Array<{
      name: "cpu" | "fsize" | "data" | "stack" | "core" | "rss" | "nproc" | "nofile" | "memlock" | "as" | "locks" | "sigpending" | "msgqueue" | "nice" | "rtprio" | "rttime";
      soft: number;
      hard: number;
    }>;
    /** maximum number of processes and threads of all commands together */
    pids_limit?: number;
    /** runs the main command as process 1 in a cgroup; the cgroup's limits determine the sandbox's default size */
    container?: {
      /** memory.max of the container's cgroup */
      memory_bytes?: number;
      /** cpu.max of the container's cgroup; 1000 is one processor */
      cpu_millis?: number;
      /** process 1 is an init that runs the command */
      init?: boolean;
    };
    /** supplementary groups of commands, by name or number */
    groups?: Array<string>;
    sysctls?: Record<string, string>;
  };
  client_data?: string;
  health?: {
    /** failed checks in a row */
    failures: number;
    /** the last five checks since the node's daemon started */
    checks: Array<{
      started_at: string;
      ended_at: string;
      /** -1 if the check did not start, or took too long */
      exit_code: number;
      output: string;
    }>;
  };
  networks?: Array<{
    network_id: string;
    name: string;
    subnet: string;
    internal: boolean;
    /** the address from which clients of the sandbox's published ports appear to come */
    gateway?: string;
    address: string;
    aliases: Array<string>;
    links?: Array<{
      name: string;
      alias: string;
      [field: string]: unknown;
    }>;
    /** with `name_server`: number of the guest's interface, such as 0 for eth0 */
    interface?: number;
  }>;
  sandbox?: (Sandbox) & (unknown);
};

export type SandboxFile = {
  /** as in `path` and `target`, a byte that is not UTF-8 is U+FFFD, NUL and two hexadecimal digits */
  name: string;
  path: string;
  /** for a symbolic link: the type of its target */
  type: "file" | "folder" | "other";
  size_bytes: number;
  /** permission bits */
  mode: number;
  uid: number;
  gid: number;
  modified_at: string;
  /** target of a symbolic link */
  target?: string;
  /** permission bits of a link's target, if that exists */
  target_mode?: number;
};

export type SandboxRequest = {
  request_id?: string;
  template_id?: string;
  preferred_node_id?: string;
  instance_type?: string;
  network_type?: string;
  /** architecture of the guest; a template without this field is amd64 */
  architecture?: string;
  runtime_handler?: string;
  namespace?: string;
  annotations?: Record<string, string>;
  labels?: Record<string, string>;
  distribution_scope?: Array<string>;
  limits?: {
    /** processor time; 1000 is one processor. Needs cgroups on the node */
    cpu_millis?: number;
    /** bytes read and written per second, on the sandbox's disk and volumes together */
    disk_bytes_per_s?: number;
    /** read and write requests per second, on the sandbox's disk and volumes together */
    disk_iops?: number;
    /** bytes per second through the sandbox's network card, in each direction */
    network_bytes_per_s?: number;
    [field: string]: unknown;
  };
  volumes?: Array<{
    name: string;
    [field: string]: unknown;
  }>;
  containers?: Array<{
    name?: string;
    image?: {
      image?: string;
      annotations?: Record<string, string>;
      [field: string]: unknown;
    };
    command?: Array<string>;
    args?: Array<string>;
    envs?: Array<{
      key: string;
      value: string;
    }>;
    working_dir?: string;
    resources?: {
      cpu?: string;
      mem?: string;
      [field: string]: unknown;
    };
    probe?: {
      port: number;
      /** path that must respond with a status from 200 to 399; without a path, any response is enough */
      path?: string;
      /** 30000 by default */
      timeout_ms?: number;
      /** 500 by default */
      period_ms?: number;
      /** 1 by default */
      success_threshold?: number;
      /** 60 by default */
      failure_threshold?: number;
    };
    start?: {
      command?: string;
      /** command that is repeated until it exits with 0 */
      ready?: string;
      [field: string]: unknown;
    };
    security_context?: Record<string, unknown>;
    r_limit?: {
      no_file?: number;
      [field: string]: unknown;
    };
    [field: string]: unknown;
  } | null>;
  /** in a snapshot: the value with which the saved sandbox was started */
  disk_sync?: boolean;
  /** in a snapshot: the value with which the saved sandbox was started */
  guest?: {
    /** default: the sandbox's id */
    hostname?: string;
    domain_name?: string;
    /** MAC address of eth0 */
    mac_address?: string;
    /** added to /etc/hosts */
    hosts?: Array<{
      name: string;
      address: string;
    }>;
    /** name servers, which the network rules must allow */
    dns?: Array<string>;
    dns_search?: Array<string>;
    dns_options?: Array<string>;
    /** folders in the guest's memory */
    tmpfs?: Array<{
      path: string;
      /** options as for mount(8); default: noexec,nosuid,nodev */
      options?: string;
    }>;
    /** size of /dev/shm; default: half of the memory */
    shm_bytes?: number;
    /** size of the log; default: 64 MiB */
    log_bytes?: number;
    /** while the daemon is down, the command blocks instead of losing output */
    log_blocking?: boolean;
    /** mounts the root file system read-only */
    read_only?: boolean;
    /** created if missing, and writable in spite of read_only */
    writable_folders?: Array<string>;
    /** folders that a client serves through POST /v1/sandboxes/{id}/folder; the main command starts when they are mounted */
    folders?: Array<{
      path: string;
      is_file?: boolean;
      read_only?: boolean;
    }>;
    /** an empty volume gets the files and the owner that the image has at the mount's path */
    fill_volumes?: boolean;
    /** resource limits of commands; -1: no limit */
    ulimits?: Array<{
      name: "cpu" | "fsize" | "data" | "stack" | "core" | "rss" | "nproc" | "nofile" | "memlock" | "as" | "locks" | "sigpending" | "msgqueue" | "nice" | "rtprio" | "rttime";
      soft: number;
      hard: number;
    }>;
    /** maximum number of processes and threads of all commands together */
    pids_limit?: number;
    /** runs the main command as process 1 in a cgroup; the cgroup's limits determine the sandbox's default size */
    container?: {
      /** memory.max of the container's cgroup */
      memory_bytes?: number;
      /** cpu.max of the container's cgroup; 1000 is one processor */
      cpu_millis?: number;
      /** process 1 is an init that runs the command */
      init?: boolean;
    };
    /** supplementary groups of commands, by name or number */
    groups?: Array<string>;
    sysctls?: Record<string, string>;
    [field: string]: unknown;
  };
  /** in a snapshot: the value with which the saved sandbox was started */
  client_data?: string;
  /** in a snapshot: the secrets and HTTP rules of the saved sandbox */
  egress?: {
    /** the first rule that matches decides; a request without a match is allowed */
    rules?: Array<{
      /** name in the request log; default: the rule's position */
      name?: string;
      action: "allow" | "deny";
      /** default: all hosts */
      host?: string;
      scheme?: "http" | "https";
      /** default: all methods */
      methods?: Array<string>;
      /** * stands for any characters, also for /; default: all paths */
      path?: string;
      /** headers to set in HTTPS requests; a value may contain ${secrets.NAME}. Responses of the API hide the values */
      headers?: Record<string, string>;
      /** values that are masked in responses, as secrets are */
      hidden_values?: Array<string>;
    }>;
    /** upstream proxy for all TCP connections that the network rules allow */
    proxy?: {
      url: string;
      /** connects to the proxy by TLS, as https:// does */
      tls?: {
        ca?: string;
        server_name?: string;
      };
    };
    /** the project that owns this object */
    project?: string;
    secrets: Array<{
      name: string;
      /** environment variable that gets the placeholder; default: the secret's name in capitals, with _ for dots and dashes */
      variable?: string;
      placeholder: string;
    }>;
    ports: Array<number>;
    certificate?: string;
    encrypted?: {
      key_id: string;
      data: string;
    };
    is_changeable?: boolean;
    [field: string]: unknown;
  };
  /** in a snapshot: the anonymous volumes that were saved with the sandbox */
  saved_volumes?: Array<{
    size_bytes: number;
    mounts: Array<{
      /** folder in which the sandbox sees the volume; created if necessary */
      path: string;
      read_only?: boolean;
    }>;
  }>;
  /** in a snapshot: the main command that was started in the saved sandbox */
  main_command?: {
    /** the program and its arguments */
    command: Array<string>;
    /** name or number, optionally with :group; default: the template's user */
    user?: string;
    /** default: the template's working directory */
    working_dir?: string;
    /** keeps the command's standard input open; otherwise the command gets no input */
    stdin?: boolean;
    /** runs the command in a terminal of this size */
    terminal?: {
      columns: number;
      rows: number;
    };
    /** signal that a stop sends first; default: SIGTERM */
    stop_signal?: number;
    /** default of grace_s in a stop */
    stop_grace_s?: number;
    health_check?: {
      /** exit code 0 means healthy */
      command: Array<string>;
      /** default: 30 s */
      interval_ms?: number;
      /** default: 30 s */
      timeout_ms?: number;
      /** time after the start in which failed checks do not count */
      start_period_ms?: number;
      /** interval during the start period; default: 5 s */
      start_interval_ms?: number;
      /** number of failed checks in a row after which the sandbox is unhealthy; default: 3 */
      retries?: number;
    };
    /** holds the whole command if it is too long for the field `command` */
    long?: {
      command: Array<string>;
      [field: string]: unknown;
    };
    [field: string]: unknown;
  };
  cube_network_config?: {
    /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
    allow_internet_access?: boolean;
    /** addresses, networks and domains that may be reached, whatever deny_out says */
    allow_out?: Array<string>;
    /** addresses and networks that can't be reached */
    deny_out?: Array<string>;
  };
  /** rule sets inherited from earlier templates; a destination must pass every set, besides cube_network_config */
  inherited_network?: Array<{
    /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
    allow_internet_access?: boolean;
    /** addresses, networks and domains that may be reached, whatever deny_out says */
    allow_out?: Array<string>;
    /** addresses and networks that can't be reached */
    deny_out?: Array<string>;
  }>;
  /** the gateway does not reach servers that listen only on the guest's loopback */
  hide_localhost?: boolean;
  /** in a snapshot: the value with which the saved sandbox was started */
  default_network?: boolean;
  /** in a snapshot: the saved sandbox's own rules, if that sandbox was cut off from the outside */
  suspended_network?: {
    /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
    allow_internet_access?: boolean;
    /** addresses, networks and domains that may be reached, whatever deny_out says */
    allow_out?: Array<string>;
    /** addresses and networks that can't be reached */
    deny_out?: Array<string>;
  };
  /** a token with the role `use` has set cube_network_config, so that role may also change it in this sandbox */
  network_narrowed?: boolean;
  [field: string]: unknown;
};

export type SandboxSettings = {
  /** can be used instead of the id; unique among the sandboxes of a project */
  name?: string | undefined;
  /** restart policy for a sandbox that has stopped, as in docker; default: no */
  restart?: string | undefined;
  /** the client's own data, which GET /v1/sandboxes/{id}/config returns; not for secrets */
  client_data?: string | undefined;
};

export type SandboxStats = {
  sandbox_id: string;
  at: string;
  cpu_count: number;
  /** recent use, in percent of all the sandbox's processors */
  cpu_used_pct?: number;
  /** processor time on the host since the sandbox began to run */
  cpu_ms?: number;
  /** memory on the host; memory that several sandboxes share is divided among them */
  memory_host_bytes?: number;
  /** as seen inside the sandbox, like memory_used_bytes, memory_cache_bytes, disk_total_bytes and disk_used_bytes */
  memory_total_bytes: number;
  memory_used_bytes?: number;
  memory_cache_bytes?: number;
  disk_total_bytes?: number;
  disk_used_bytes?: number;
  /** disk space of the sandbox's own files on the host */
  disk_host_bytes?: number;
  network_received_bytes?: number;
  network_sent_bytes?: number;
  /** with `guest.container`: resource use of the container's cgroup */
  container?: {
    /** processes and threads */
    pids: number;
    /** memory use, including cached files */
    memory_bytes: number;
    /** the cached files that the kernel would drop first */
    inactive_file_bytes: number;
  };
};

export type SandboxTimeoutRequest = {
  /** seconds from now; null: no timeout */
  timeout_s: number | null;
  /** never moves the end to an earlier time */
  extend_only?: boolean | undefined;
  /** sets an idle timeout, which each use restarts, instead of a fixed end */
  idle?: boolean | undefined;
};

export type Secret = {
  secret_id: string;
  name: string;
  /** the project that owns this object */
  project?: string;
  hosts: Array<string>;
  /** rules for each request that would get the secret's value, whatever the sandbox's own rules allow. The first match decides, and a request without a match is allowed */
  rules?: Array<{
    action: "allow" | "deny";
    /** default: all hosts */
    host?: string;
    scheme?: "http" | "https";
    /** default: all methods */
    methods?: Array<string>;
    /** * stands for any characters, also for /; default: all paths */
    path?: string;
  }>;
  labels: Record<string, string>;
  version: number;
  created_at: string;
  updated_at: string;
};

export type SecretUsers = {
  items: Array<{
    sandbox_id: string;
    name?: string;
    node_id: string;
    status: string;
    /** environment variables that hold the secret's placeholder */
    variables: Array<string>;
    /** one of the sandbox's HTTP rules puts the secret into a header */
    in_header: boolean;
  }>;
  /** nodes that did not respond, whose sandboxes may be missing */
  unanswered?: Array<{
    node_id: string;
    reason: string;
  }>;
};

export type SignalSandboxRequest = {
  /** the signal's number in Linux */
  signal: number;
};

export type Snapshot = {
  snapshot_id: string;
  instance_type: string;
  version: string;
  status: string;
  display_name: string;
  /** the project that owns this object */
  project?: string;
  /** the client program that manages the object; this grants no access */
  owner?: {
    /** such as docker or mcp */
    client: string;
    /** tells instances of that client apart */
    id?: string;
  };
  /** access token that started the sandbox */
  origin_token_id?: string;
  origin_sandbox_id: string;
  origin_node_id: string;
  parent_id: string;
  storage_backend: string;
  retain: boolean;
  protected: boolean;
  rootfs_size_bytes_at_snapshot: number;
  last_error: string;
  created_at: string;
  updated_at: string;
  runtime_ref_count: number;
  runtime_ref_sandboxes: Array<string>;
  /** number of nodes that should store the snapshot; absent if not set */
  copies?: number;
  /** the snapshot is deleted when no sandbox has used it for this many seconds */
  expire_after_s?: number;
  replicas: Array<Replica>;
  create_request?: {
    request_id?: string;
    template_id?: string;
    preferred_node_id?: string;
    instance_type?: string;
    network_type?: string;
    /** architecture of the guest; a template without this field is amd64 */
    architecture?: string;
    runtime_handler?: string;
    namespace?: string;
    annotations?: Record<string, string>;
    labels?: Record<string, string>;
    distribution_scope?: Array<string>;
    limits?: {
      /** processor time; 1000 is one processor. Needs cgroups on the node */
      cpu_millis?: number;
      /** bytes read and written per second, on the sandbox's disk and volumes together */
      disk_bytes_per_s?: number;
      /** read and write requests per second, on the sandbox's disk and volumes together */
      disk_iops?: number;
      /** bytes per second through the sandbox's network card, in each direction */
      network_bytes_per_s?: number;
      [field: string]: unknown;
    };
    volumes?: Array<{
      name: string;
      [field: string]: unknown;
    }>;
    containers?: Array<{
      name?: string;
      image?: {
        image?: string;
        annotations?: Record<string, string>;
        [field: string]: unknown;
      };
      command?: Array<string>;
      args?: Array<string>;
      envs?: Array<{
        key: string;
        value: string;
      }>;
      working_dir?: string;
      resources?: {
        cpu?: string;
        mem?: string;
        [field: string]: unknown;
      };
      probe?: {
        port: number;
        /** path that must respond with a status from 200 to 399; without a path, any response is enough */
        path?: string;
        timeout_ms: number;
        period_ms: number;
        success_threshold: number;
        failure_threshold: number;
      };
      start?: {
        command?: string;
        /** command that is repeated until it exits with 0 */
        ready?: string;
        [field: string]: unknown;
      };
      security_context?: Record<string, unknown>;
      r_limit?: {
        no_file?: number;
        [field: string]: unknown;
      };
      [field: string]: unknown;
    } | null>;
    /** in a snapshot: the value with which the saved sandbox was started */
    disk_sync?: boolean;
    /** in a snapshot: the value with which the saved sandbox was started */
    guest?: {
      /** default: the sandbox's id */
      hostname?: string;
      domain_name?: string;
      /** MAC address of eth0 */
      mac_address?: string;
      /** added to /etc/hosts */
      hosts?: Array<{
        name: string;
        address: string;
      }>;
      /** name servers, which the network rules must allow */
      dns?: Array<string>;
      dns_search?: Array<string>;
      dns_options?: Array<string>;
      /** folders in the guest's memory */
      tmpfs?: Array<{
        path: string;
        /** options as for mount(8); default: noexec,nosuid,nodev */
        options?: string;
      }>;
      /** size of /dev/shm; default: half of the memory */
      shm_bytes?: number;
      /** size of the log; default: 64 MiB */
      log_bytes?: number;
      /** while the daemon is down, the command blocks instead of losing output */
      log_blocking?: boolean;
      /** mounts the root file system read-only */
      read_only?: boolean;
      /** created if missing, and writable in spite of read_only */
      writable_folders?: Array<string>;
      /** folders that a client serves through POST /v1/sandboxes/{id}/folder; the main command starts when they are mounted */
      folders?: Array<{
        path: string;
        is_file?: boolean;
        read_only?: boolean;
      }>;
      /** an empty volume gets the files and the owner that the image has at the mount's path */
      fill_volumes?: boolean;
      /** resource limits of commands; -1: no limit */
      ulimits?: Array<{
        name: "cpu" | "fsize" | "data" | "stack" | "core" | "rss" | "nproc" | "nofile" | "memlock" | "as" | "locks" | "sigpending" | "msgqueue" | "nice" | "rtprio" | "rttime";
        soft: number;
        hard: number;
      }>;
      /** maximum number of processes and threads of all commands together */
      pids_limit?: number;
      /** runs the main command as process 1 in a cgroup; the cgroup's limits determine the sandbox's default size */
      container?: {
        /** memory.max of the container's cgroup */
        memory_bytes?: number;
        /** cpu.max of the container's cgroup; 1000 is one processor */
        cpu_millis?: number;
        /** process 1 is an init that runs the command */
        init?: boolean;
      };
      /** supplementary groups of commands, by name or number */
      groups?: Array<string>;
      sysctls?: Record<string, string>;
      [field: string]: unknown;
    };
    /** in a snapshot: the value with which the saved sandbox was started */
    client_data?: string;
    /** in a snapshot: the secrets and HTTP rules of the saved sandbox */
    egress?: {
      /** the first rule that matches decides; a request without a match is allowed */
      rules?: Array<{
        /** name in the request log; default: the rule's position */
        name?: string;
        action: "allow" | "deny";
        /** default: all hosts */
        host?: string;
        scheme?: "http" | "https";
        /** default: all methods */
        methods?: Array<string>;
        /** * stands for any characters, also for /; default: all paths */
        path?: string;
        /** headers to set in HTTPS requests; a value may contain ${secrets.NAME}. Responses of the API hide the values */
        headers?: Record<string, string>;
        /** values that are masked in responses, as secrets are */
        hidden_values?: Array<string>;
      }>;
      /** upstream proxy for all TCP connections that the network rules allow */
      proxy?: {
        url: string;
        /** connects to the proxy by TLS, as https:// does */
        tls?: {
          ca?: string;
          server_name?: string;
        };
      };
      /** the project that owns this object */
      project?: string;
      secrets: Array<{
        name: string;
        /** environment variable that gets the placeholder; default: the secret's name in capitals, with _ for dots and dashes */
        variable?: string;
        placeholder: string;
      }>;
      ports: Array<number>;
      certificate?: string;
      encrypted?: {
        key_id: string;
        data: string;
      };
      is_changeable?: boolean;
      [field: string]: unknown;
    };
    /** in a snapshot: the anonymous volumes that were saved with the sandbox */
    saved_volumes?: Array<{
      size_bytes: number;
      mounts: Array<{
        /** folder in which the sandbox sees the volume; created if necessary */
        path: string;
        read_only?: boolean;
      }>;
    }>;
    /** in a snapshot: the main command that was started in the saved sandbox */
    main_command?: {
      /** the program and its arguments */
      command: Array<string>;
      /** name or number, optionally with :group; default: the template's user */
      user?: string;
      /** default: the template's working directory */
      working_dir?: string;
      /** keeps the command's standard input open; otherwise the command gets no input */
      stdin?: boolean;
      /** runs the command in a terminal of this size */
      terminal?: {
        columns: number;
        rows: number;
      };
      /** signal that a stop sends first; default: SIGTERM */
      stop_signal?: number;
      /** default of grace_s in a stop */
      stop_grace_s?: number;
      health_check?: {
        /** exit code 0 means healthy */
        command: Array<string>;
        /** default: 30 s */
        interval_ms?: number;
        /** default: 30 s */
        timeout_ms?: number;
        /** time after the start in which failed checks do not count */
        start_period_ms?: number;
        /** interval during the start period; default: 5 s */
        start_interval_ms?: number;
        /** number of failed checks in a row after which the sandbox is unhealthy; default: 3 */
        retries?: number;
      };
      /** holds the whole command if it is too long for the field `command` */
      long?: {
        command: Array<string>;
        [field: string]: unknown;
      };
      [field: string]: unknown;
    };
    cube_network_config?: {
      /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
      allow_internet_access?: boolean;
      /** addresses, networks and domains that may be reached, whatever deny_out says */
      allow_out?: Array<string>;
      /** addresses and networks that can't be reached */
      deny_out?: Array<string>;
    };
    /** rule sets inherited from earlier templates; a destination must pass every set, besides cube_network_config */
    inherited_network?: Array<{
      /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
      allow_internet_access?: boolean;
      /** addresses, networks and domains that may be reached, whatever deny_out says */
      allow_out?: Array<string>;
      /** addresses and networks that can't be reached */
      deny_out?: Array<string>;
    }>;
    /** the gateway does not reach servers that listen only on the guest's loopback */
    hide_localhost?: boolean;
    /** in a snapshot: the value with which the saved sandbox was started */
    default_network?: boolean;
    /** in a snapshot: the saved sandbox's own rules, if that sandbox was cut off from the outside */
    suspended_network?: {
      /** false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out */
      allow_internet_access?: boolean;
      /** addresses, networks and domains that may be reached, whatever deny_out says */
      allow_out?: Array<string>;
      /** addresses and networks that can't be reached */
      deny_out?: Array<string>;
    };
    /** a token with the role `use` has set cube_network_config, so that role may also change it in this sandbox */
    network_narrowed?: boolean;
    [field: string]: unknown;
  };
};

export type SnapshotCopies = {
  nodes: Array<string>;
  skipped: Array<{
    node_id: string;
    reason: string;
  }>;
};

export type SnapshotCopiesRequest = {
  /** number of nodes that should store the snapshot; lowering the number removes no existing copy */
  copies: number;
};

export type SnapshotOperation = {
  operation_id: string;
  snapshot_id: string;
  sandbox_id: string;
  request_id: string;
  operation: "CREATE" | "ROLLBACK" | "DELETE" | "DELIVER";
  status: "PENDING" | "RUNNING" | "READY" | "FAILED";
  phase: string;
  progress: number;
  error_message: string;
  attempt_no: number;
  retry_of_job_id: string;
  resource_type: string;
  resource_id: string;
  nodes?: Array<string>;
  skipped?: Array<{
    node_id: string;
    reason: string;
  }>;
  /** present if another snapshot has the new snapshot's name */
  warning?: string;
};

export type StartProcessRequest = {
  /** the program and its arguments; each must be below 128 KiB, and together with the environment they may have 2 MiB */
  command: ReadonlyArray<string>;
  /** added to the sandbox's environment */
  env?: Record<string, string> | undefined;
  /** name or number, optionally with :group; default: the template's user */
  user?: string | undefined;
  /** default: the template's working directory */
  working_dir?: string | undefined;
  /** keeps the command's standard input open; otherwise the command gets no input */
  stdin?: boolean | undefined;
  /** runs the command in a terminal of this size */
  terminal?: {
    columns: number;
    rows: number;
  } | undefined;
  /** kills the command and everything that it has started after this time, which includes pauses; not for a main command */
  timeout_s?: number | undefined;
  /** makes the command the sandbox's main command: its output also goes to the log, the sandbox stops when the command exits, and a start of the stopped sandbox runs the command again. Its environment, user and folder become the defaults of later commands; a missing folder is created */
  main?: boolean | undefined;
};

export type StartSandboxRequest = {
  /** seconds from now; default: the timeout of the sandbox's first start */
  timeout_s?: number | undefined;
  /** boots without the sandbox's own command and its probe */
  idle?: boolean | undefined;
};

export type StopSandboxRequest = {
  /** seconds between SIGTERM to the main command and the end of all processes; default: 10 */
  grace_s?: number | undefined;
  /** signal to send instead of SIGTERM, or instead of the main command's stop_signal */
  signal?: number | undefined;
  /** delete_when does not delete the sandbox after this stop, so it can be started again */
  keep?: boolean | undefined;
};

export type StorageList = {
  items: Array<{
    usage_pct: number;
    inode_usage_pct?: number;
    total_bytes: number;
    free_bytes: number;
    mode: "healthy" | "warn" | "reject" | "delete_only" | "unknown";
    last_error: string;
    write_error?: string;
    last_updated_at: number;
    volume_count?: number;
    snapshot_count?: number;
    build_cache_bytes?: number;
    /** absent while the chunk store is empty */
    chunk_store?: {
      /** space that the cached chunks take */
      bytes: number;
      limit_bytes: number;
      /** images that the node can start on demand */
      images: number;
      /** number of guests that wait for chunks which do not arrive */
      waiting_guests: number;
      /** why guests wait, if that is known */
      problem?: string;
    };
    /** the images that the node stores in packs of chunks, as of the last garbage collection; absent if there are none */
    image_packs?: {
      /** disk space of the packs, the files that hold the images' chunks */
      bytes: number;
      /** the part of bytes that no image needs */
      unused_bytes: number;
      /** what the images would take as whole files */
      unshared_bytes: number;
      images: number;
      /** pulled images that were removed to free disk space, and that this node does not store now */
      dropped_images?: number;
      largest: Array<{
        artifact_id: string;
        template_id?: string;
        project?: string;
        image: string;
        /** size of the image's files */
        bytes: number;
        /** space that removing the image would free */
        own_bytes: number;
      }>;
      /** why unused chunks cannot be removed */
      problem?: string;
    };
    /** disk space that is freed only when users delete these objects; absent if the node does not report it */
    held_by?: {
      paused_sandboxes: {
        count: number;
        bytes: number;
      };
      stopped_sandboxes: {
        count: number;
        bytes: number;
      };
      volumes: {
        count: number;
        bytes: number;
      };
    };
    /** the objects that take the most space, besides templates; absent if the node does not report them */
    largest?: {
      objects: Array<{
        /** sandbox, snapshot, volume, checkpoint, build, build_cache or uploads */
        kind: string;
        /** absent for build_cache and uploads, which are sums */
        id?: string;
        project?: string;
        bytes: number;
      }>;
      projects: Array<{
        project: string;
        bytes: number;
      }>;
    };
    node_id: string;
    node_ip: string;
    healthy: boolean;
    writable: boolean;
    /** what takes the space of the data folder; absent if the node has not reported it */
    data_folder?: {
      /** allocated space, as `du` counts it */
      bytes: number;
      /** bytes by part, which add up to `bytes`. A file with hard links in several parts counts for the first: base_snapshots, images, saved_guests, snapshots, build_cache, volumes, running_sandboxes, paused_sandboxes, stopped_sandboxes, copies, uploads, work, logs, catalog, spare_space, guest_files, other */
      parts: Record<string, number>;
      /** Unix time in seconds */
      measured_at: number;
      /** why some files could not be measured */
      problem?: string;
    };
  }>;
  error?: string;
};

export type SuspendProjectRequest = {
  /** longest wait for the nodes to confirm; default: 30 */
  timeout_s?: number | undefined;
  /** a note for operators; the project never sees it */
  reason?: string | undefined;
};

export type SuspensionReport = {
  project: Project;
  /** all nodes have confirmed */
  confirmed: boolean;
  nodes: Array<{
    node_id: string;
    /** after a suspension: nothing of the project runs on the node; after a resume: everything runs again */
    confirmed: boolean;
    /** why the node has not confirmed */
    reason?: string;
    /** up to 100 sandboxes that could not be paused, or could not continue */
    sandboxes: Array<{
      sandbox_id: string;
      problem: string;
    }>;
  }>;
};

export type Swarm = {
  artifact_id: string;
  digest: string;
  size_bytes: number;
  chunk_count: number;
  nodes: Array<{
    node_id: string;
    have_chunks: number;
    complete: boolean;
    reused_chunks: number;
    sources: Record<string, number>;
    sent_bytes: number;
    down_bps: number;
    up_bps: number;
  }>;
};

export type Tag = {
  name: string;
  template_id: string;
  /** present if the tag stores an image's name: that name */
  image?: string;
  history: Array<{
    change_id: string;
    template_id: string;
    rollback?: boolean;
    /** the digest that a pull found for the name */
    pulled_digest?: string;
    actor: string;
    at: string;
    asked_at: string;
    [field: string]: unknown;
  }>;
  created_at: string;
  updated_at: string;
  [field: string]: unknown;
};

export type Template = {
  template_id: string;
  instance_type: string;
  version: string;
  status: string;
  kind: "template" | "snapshot";
  display_name: string;
  /** the project that owns this object */
  project?: string;
  /** all projects may run the template; default: false */
  shared?: boolean;
  labels: Record<string, string>;
  /** image: the template is listed by /v1/images; empty: the template is the root filesystem of the daemon's temporary guests */
  purpose?: string;
  /** the image's origin; present if `purpose` is image */
  image?: {
    /** hash of the image's reference and settings; present while the image has its source's name */
    key?: string;
    /** digest of the image that was converted */
    digest?: string;
    /** `digest` was recorded by the conversion, and so matches the converted files */
    verified?: boolean;
    /** the id and the layers that docker's clients see for a loaded image */
    identity?: {
      id: string;
      layers: Array<string>;
      /** the id comes from a saved archive, and is not the digest of the image's configuration */
      unverified?: boolean;
    };
    /** hash of the build that made the image */
    build_key?: string;
    /** after `docker commit`: the id of the container's image */
    parent?: string;
    /** the daemon has made the image from a booted template, and can make it again */
    derived?: boolean;
    [field: string]: unknown;
  };
  protected: boolean;
  /** default of sleep_after_s for its sandboxes */
  sleep_after_s?: number;
  /** default of durable for its sandboxes */
  durable?: boolean;
  /** default of checkpoint_every_s for its durable sandboxes */
  checkpoint_every_s?: number;
  last_error: string;
  warning: string;
  /** present if the template is due for automatic deletion, at due_at or later. Using, tagging or protecting the template cancels the deletion */
  retention?: {
    reason: string;
    announced_at: string;
    due_at: string;
  };
  origin_sandbox_id: string;
  parent_id: string;
  /** the node on which the sandbox was saved; absent for a template made from an image */
  origin_node_id?: string;
  /** how a snapshot is stored; absent for templates */
  storage_backend?: string;
  /** a snapshot outlives its sandbox; absent for templates */
  retain?: boolean;
  /** the size of a snapshot's saved memory and disk changes, or of a committed template's root filesystem; absent for a template made from an image */
  rootfs_size_bytes_at_snapshot?: number;
  created_at: string;
  updated_at: string;
  image_info: string;
  /** the template's image names, normalised; empty for an image that has lost all its names */
  image_names?: Array<string>;
  job_id: string;
  artifact_id: string;
  /** architecture of the artifact and the replicas; absent: amd64 */
  architecture?: string;
  /** the template's other architectures; each has its own id, artifact and replicas */
  variants?: Array<{
    template_id?: string;
    job_id?: string;
    /** why the template lacks this architecture; a redo tries again */
    error?: string;
    architecture: string;
    status: string;
    [field: string]: unknown;
  }>;
  /** present for a variant: the template whose name, tags and settings the variant shares */
  variant_of?: string;
  artifact_digest: string;
  /** size of the root filesystem, with its free space */
  artifact_size_bytes: number;
  /** disk space of the root filesystem on the responding node, including chunks that other images share; absent if that node lacks the root filesystem */
  artifact_disk_bytes?: number;
  /** size of the files in the root filesystem, without the free space */
  artifact_data_bytes?: number;
  /** disk space that no other template needs. Present only for on-demand templates, and hidden from other projects. A node that has the whole image measures this space for the operator's templates; otherwise it is estimated from the layers that the owner's templates share */
  artifact_own_bytes?: number;
  replicas: Array<Replica>;
  desired_nodes: Array<string>;
  /** only desired_nodes store the whole image; other nodes fetch the chunks that their sandboxes read */
  on_demand?: boolean;
  /** why a start would wait. dropped: no node has kept the image; pulling: the responding node is pulling it again; damaged: the responding node's copy lacks chunks */
  image_state?: string;
  /** with on_demand: number of nodes that should store the whole image */
  copies?: number;
  /** the template is deleted after it has had no sandbox on any node for this many seconds */
  expire_after_s?: number;
  cube_egress_ca_baked: boolean;
  cube_egress_ca_fingerprint: string;
  cube_egress_ca_targets_written: number;
};

export type TemplateWhy = {
  template_id: string;
  kind: "template" | "snapshot";
  status: string;
  last_error: string;
  artifact_id: string;
  artifact_status: string;
  references: Array<{
    kind: "job" | "sandbox";
    id: string;
    node_id: string;
  }>;
  unanswered: Array<{
    node_id: string;
    reason: string;
  }>;
  nodes: Array<{
    node_id: string;
    ready: boolean;
    why: string;
    phase: string;
    error_message: string;
    healthy: boolean;
    drained: boolean;
    in_scope: boolean;
    wanted: boolean;
    driver: string;
    compat_status: string;
    storage_mode: string;
    free_bytes: number;
    holds_artifact: boolean;
  }>;
};

export type UpdateSecretRequest = {
  value?: string | undefined;
  /** the only hosts that get the value. If the list is empty, the value goes only to the hosts of HTTP rules in which a caller with the role `write` names the secret */
  hosts?: ReadonlyArray<string> | undefined;
  /** put before the present rules, which stay unless a new rule covers them; an empty list removes all rules */
  rules?: ReadonlyArray<{
    action: "allow" | "deny";
    /** default: all hosts */
    host?: string | undefined;
    scheme?: "http" | "https" | undefined;
    /** default: all methods */
    methods?: ReadonlyArray<string> | undefined;
    /** * stands for any characters, also for /; default: all paths */
    path?: string | undefined;
  }> | undefined;
  labels?: Record<string, string> | undefined;
  /** true first removes the present rules */
  replace_rules?: boolean | undefined;
};

export type UsageReport = {
  /** the requested time, rounded down to a whole hour */
  since: string;
  /** the requested time, rounded up to a whole hour */
  until: string;
  period: "total" | "month" | "day" | "hour";
  /** ordered by period, then by project; rows without any usage are left out */
  items: Array<{
    /** blank for usage that belongs to no project */
    project: string;
    period_start: string;
    /** time that the project's sandboxes have run or slept */
    sandbox_seconds: number;
    /** time that sandboxes were awake, multiplied by each sandbox's processors */
    cpu_seconds: number;
    /** time that sandboxes were awake, multiplied by each sandbox's memory size */
    memory_mib_seconds: number;
    /** disk space that counts for max_disk_bytes, multiplied by how long it was kept */
    disk_mib_seconds: number;
    /** bytes that the project's sandboxes received over their network */
    network_in_bytes: number;
    /** bytes that the project's sandboxes sent over their network */
    network_out_bytes: number;
    /** bytes sent to the project's sandboxes through the daemon: commands, files and ports */
    api_in_bytes: number;
    /** bytes received from the project's sandboxes through the daemon */
    api_out_bytes: number;
  }>;
  /** nodes whose usage is missing, or only known from another node's copy */
  unanswered: Array<{
    node_id: string;
    reason: string;
  }>;
};

export type Volume = {
  name: string;
  /** the project that owns this object */
  project?: string;
  /** the node that stores the volume */
  node_id: string;
  size_bytes: number;
  /** disk space that the volume takes on its node */
  used_bytes: number;
  created_at: string;
  created_by?: string;
  labels?: Record<string, string>;
  /** the client program that manages the object; this grants no access */
  owner?: {
    /** such as docker or mcp */
    client: string;
    /** tells instances of that client apart */
    id?: string;
  };
  /** the client's own data; not for secrets */
  client_data?: string;
  /** containers get anonymous volumes at paths inside this volume; absent if this volume itself may have the files of such paths */
  allows_inner_volumes?: boolean;
  /** number of moves between nodes; absent if there were none */
  move_count?: number;
  /** oldest first; absent if none */
  snapshots?: Array<VolumeSnapshot>;
  /** number of nodes that should store the volume; absent if 1 */
  copies?: number;
  /** the volume's latest copy outside its node */
  checkpoint?: {
    taken_at: string;
    /** no sandbox has attached the volume for writing since the checkpoint */
    is_current: boolean;
    holders: Array<string>;
  };
  /** the volume's node does not respond, so its use is unknown */
  unreachable?: boolean;
  /** sandboxes that have the volume attached, including paused sandboxes */
  used_by: Array<{
    sandbox_id: string;
    read_only: boolean;
    [field: string]: unknown;
  }>;
  /** all sandboxes that name the volume, on any node and in any status; only in responses to GET */
  needed_by?: Array<{
    sandbox_id: string;
    name?: string;
    node_id: string;
    status: string;
    /** the sandbox names the volume in `mounts`, not in `volumes` */
    shared: boolean;
    /** the sandbox's node does not respond, so the status may be outdated */
    unreachable?: boolean;
    [field: string]: unknown;
  }>;
  /** nodes that do not respond, whose sandboxes may be missing from needed_by */
  use_unknown_on?: Array<string>;
  [field: string]: unknown;
};

export type VolumeCopiesRequest = {
  /** number of nodes that store the volume, including its own node; with more than 1, the volume survives the loss of its node */
  copies: number;
};

export type VolumeList = {
  items: Array<Volume>;
  unanswered?: Array<{
    node_id: string;
    reason: string;
  }>;
};

export type VolumeSnapshot = {
  name: string;
  /** the volume's size when the snapshot was taken */
  size_bytes: number;
  /** disk space of the snapshot, which also counts towards the quota */
  used_bytes: number;
  created_at: string;
  created_by?: string;
  [field: string]: unknown;
};

export type VolumeSnapshotList = {
  items: Array<VolumeSnapshot>;
};

export type Webhook = {
  /** operators see a project's webhook as PROJECT/NAME */
  name: string;
  /** the project that owns this object */
  project?: string;
  events: Array<string>;
  attempts: number;
  created_at: string;
  created_by: string;
  /** protocol, host and port of the webhook's URL */
  origin: string;
};

export type WebhookInfo = {
  /** operators see a project's webhook as PROJECT/NAME */
  name: string;
  /** the project that owns this object */
  project?: string;
  events: Array<string>;
  attempts: number;
  created_at: string;
  created_by: string;
  /** protocol, host and port of the webhook's URL */
  origin: string;
  /** number of events that wait for delivery */
  pending: number;
  /** number of templates, snapshots and sandboxes whose next event has failed at least once */
  failing: number;
  /** number of events that were dropped without delivery */
  dropped: number;
  oldest_pending_at?: string;
  last_delivered_at?: string;
  /** the latest failures, newest first */
  failures: Array<{
    event_id: string;
    type: string;
    subject: string;
    state: "retrying" | "dropped";
    attempts: number;
    error: string;
    node_id: string;
    at: string;
    next_attempt_at?: string;
  }>;
  /** nodes whose sandbox events and dropped events are not counted */
  unanswered: Array<{
    node_id: string;
    reason: string;
  }>;
};

export type WebhookList = {
  items: Array<{
    /** operators see a project's webhook as PROJECT/NAME */
    name: string;
    /** the project that owns this object */
    project?: string;
    events: Array<string>;
    attempts: number;
    created_at: string;
    created_by: string;
    /** protocol, host and port of the webhook's URL */
    origin: string;
    /** number of events that wait for delivery */
    pending: number;
    /** number of templates, snapshots and sandboxes whose next event has failed at least once */
    failing: number;
    /** number of events that were dropped without delivery */
    dropped: number;
    oldest_pending_at?: string;
    last_delivered_at?: string;
    /** the latest failures, newest first */
    failures: Array<{
      event_id: string;
      type: string;
      subject: string;
      state: "retrying" | "dropped";
      attempts: number;
      error: string;
      node_id: string;
      at: string;
      next_attempt_at?: string;
    }>;
  }>;
  /** nodes whose sandbox events and dropped events are not counted */
  unanswered: Array<{
    node_id: string;
    reason: string;
  }>;
};

export type WebhookTest = {
  event_id: string;
  node_id: string;
  delivered: boolean;
  error?: string;
  duration_ms: number;
};
