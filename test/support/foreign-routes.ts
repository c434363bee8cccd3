/**
 * Every route of every dialect, with what a token of one project gets when it asks for another
 * project's objects. test/e2e/projects.test.ts sends the rows to a daemon, and
 * test/unit/daemon/http/scope/foreign-routes.test.ts fails for a route without a row.
 *
 * A path parameter gets the other project's object of the noun before it. In `path`, `query` and
 * `body`, `$NAME` stands for that project's object: see `PLACEHOLDERS`.
 */
export const PLACEHOLDERS = [
  ...["sandbox", "template", "snapshot", "volume", "tag", "job", "operation", "artifact"],
  ...["upload", "webhook", "project", "network", "secret"],
] as const;
export type Placeholder = (typeof PLACEHOLDERS)[number];

interface Request {
  /** Values of path parameters, where the noun before them is not enough. */
  readonly path?: Readonly<Record<string, string>>;
  readonly query?: Readonly<Record<string, string>>;
  /** A text is sent as it is, anything else as JSON. */
  readonly body?: unknown;
  /** Why the owner's GET of the same object does not succeed. */
  readonly ownerFails?: string;
}

export interface ForeignRow {
  readonly outcome: "hidden" | "filtered" | "refused" | "unused";
  readonly requests: readonly Request[];
}

const row =
  (outcome: ForeignRow["outcome"]) =>
  (...requests: Request[]): ForeignRow => ({
    outcome,
    requests: requests.length === 0 ? [{}] : requests,
  });

/** The request names an object, and fails exactly as for one that does not exist. */
const hidden = row("hidden");
/** The request succeeds, and its response has nothing of the other project. */
const filtered = row("filtered");
/** The route is the operator's: 403. */
const refused = row("refused");
/** The request fails for every caller, and its response has nothing of the other project. */
const unused = row("unused");

const json = (body: unknown = {}): Request => ({ body });
const FILE = { query: { path: "/etc/passwd" } };
const FOLDER = { query: { path: "/etc" } };
const OPERATOR_ONLY = { ownerFails: "only operators may" };
const IMAGE = { source_image_ref: "oci:/nowhere", writable_layer_size: "16Mi" };
const PREPARED = { containers: [{ image: { image: "$artifact" } }] };
const cube = (body: object): Request => json({ requestID: "r-1", ...body });

const TEMPLATES = {
  "POST /v1/templates": hidden(json(PREPARED)),
  "POST /v1/templates/from-image": filtered(json({ ...IMAGE, request_id: "taken" })),
  "POST /v1/templates/build": hidden(json({ stages: [{ template: "$template", steps: [] }] })),
  "POST /v1/templates/commit": hidden(json({ sandbox_id: "$sandbox", request_id: "taken" })),
  "POST /v1/templates/{id}/redo": hidden(json()),
  "GET /v1/templates": filtered({}, { query: { project: "$project" } }),
  "GET /v1/templates/{id}": hidden({}, { path: { id: "$snapshot" } }),
  "GET /v1/templates/{id}/request": hidden({}, { path: { id: "$snapshot" } }),
  "POST /v1/templates/{id}/render": hidden(json()),
  "GET /v1/templates/{id}/replicas": hidden(),
  "GET /v1/templates/{id}/kind": hidden(),
  "GET /v1/templates/{id}/why": hidden(),
  "GET /v1/templates/{id}/export": hidden(),
  "DELETE /v1/templates/{id}": hidden({}, { path: { id: "$snapshot" } }),
  "PUT /v1/templates/{id}/alias": hidden(json({ alias: "mine" })),
  "PUT /v1/templates/{id}/labels": hidden(json({ labels: { a: "b" } })),
  "PUT /v1/templates/{id}/protection": hidden(json({ protected: true })),
  "PUT /v1/templates/{id}/sharing": hidden(json({ shared: true })),
  "PUT /v1/templates/{id}/durable": hidden(json({ durable: false })),
  "PUT /v1/templates/{id}/sleep": hidden(json({ sleep_after_s: 60 })),
  "POST /v1/resolve": hidden(
    json({ template_id: "$template" }),
    json({ template_id: "$snapshot" }),
  ),
  "POST /v1/images/template": unused(json({ image: IMAGE.source_image_ref })),
  "POST /v1/images/inspect": unused(json({ image: IMAGE.source_image_ref })),
  "POST /v1/images/check-login": unused(
    json({ registry: "no host", registry_username: "me", registry_password: "secret" }),
  ),
  "GET /v1/images": filtered(),
  "PUT /v1/images": hidden({
    ...json({ name: "mine", image: "$template" }),
    ownerFails: "the template is no image",
  }),
  "DELETE /v1/images": hidden({
    query: { name: "$template" },
    ownerFails: "the template is no image",
  }),
  "GET /v1/caller": filtered(),
  "POST /v1/import": refused({ body: "bundle" }),

  "PUT /v1/uploads/{sha256}": unused({ body: "other bytes" }),
  "GET /v1/uploads": filtered({}, { query: { project: "$project" } }),
  "GET /v1/uploads/{sha256}": hidden(),
  "DELETE /v1/uploads/{sha256}": hidden({}, { query: { project: "$project" } }),
  "GET /v1/uploads/{sha256}/content": hidden(),

  "GET /v1/tags": filtered(),
  "GET /v1/tags/{name}": hidden(),
  "PUT /v1/tags/{name}": hidden(json({ template_id: "$template" })),
  "POST /v1/tags/{name}/rollback": hidden(json()),
  "DELETE /v1/tags/{name}": hidden(),

  "GET /v1/jobs": filtered({}, { query: { template_id: "$template" } }),
  "GET /v1/jobs/{id}": hidden(),
  "GET /v1/jobs/{id}/events": hidden(),
  "GET /v1/jobs/{id}/log": hidden(),
  "POST /v1/jobs/{id}/cancel": hidden(),

  "GET /v1/artifacts": refused(),
  "GET /v1/artifacts/{id}": hidden(),
  "GET /v1/artifacts/{id}/packages": hidden({ ownerFails: "commits list no packages" }),
  "GET /v1/artifacts/{id}/content": hidden(OPERATOR_ONLY),
  "GET /v1/artifacts/{id}/swarm": hidden(),
  "GET /v1/artifacts/{id}/why": refused(),
  "POST /v1/artifacts/{id}/undelete": refused(),
  "GET /v1/swarms": filtered(),
};

const SANDBOXES = {
  "POST /v1/sandboxes": hidden(
    json({ template_id: "$template" }),
    json({ template_id: "$snapshot" }),
    json({ template_id: "web", volumes: [{ name: "$volume", path: "/data" }] }),
  ),
  "POST /v1/sandbox-batches": hidden(json({ template_id: "$template", count: 1 })),
  "GET /v1/sandboxes": filtered({ query: { all: "1", cluster: "1", project: "$project" } }, {}),
  "GET /v1/sandboxes/{id}": hidden({ query: { all: "1" } }),
  "GET /v1/sandboxes/{id}/stats": hidden(),
  "PUT /v1/sandboxes/{id}/timeout": hidden(json({ timeout_s: 1 })),
  "POST /v1/sandboxes/{id}/pause": hidden(),
  "POST /v1/sandboxes/{id}/resume": hidden(),
  "POST /v1/sandboxes/{id}/stop": hidden(),
  "GET /v1/sandboxes/{id}/top": hidden(),
  "GET /v1/sandboxes/{id}/config": hidden(),
  "GET /v1/nodes/{node}/sandbox-configs": filtered({ query: { ids: "$sandbox" } }),
  "POST /v1/sandboxes/{id}/main": hidden(),
  "PUT /v1/sandboxes/{id}/settings": hidden(json({ restart: "no" })),
  "POST /v1/sandboxes/{id}/signal": hidden(json({ signal: 9 })),
  "GET /v1/sandboxes/{id}/wait": hidden({ query: { timeout_s: "0" } }),
  "POST /v1/sandboxes/{id}/ports/{port}": hidden({ body: "input" }),
  "POST /v1/sandboxes/{id}/start": hidden(),
  "POST /v1/sandboxes/{id}/resize": hidden(json({ cpus: 1 })),
  "POST /v1/sandboxes/{id}/fork": hidden(),
  "POST /v1/sandboxes/{id}/recover": refused(),
  "POST /v1/sandboxes/{id}/move": hidden({ ownerFails: "there is no other node" }),
  "DELETE /v1/sandboxes/{id}": hidden(),
  "PUT /v1/sandboxes/{id}/network": hidden(json()),
  "POST /v1/sandboxes/{id}/processes": hidden(json({ command: ["true"] })),
  "POST /v1/sandboxes/{id}/processes/attachment/input": hidden({
    body: JSON.stringify({ to: "command", key: "1".repeat(32), command: ["true"] }),
  }),
  "GET /v1/sandboxes/{id}/processes": hidden(),
  "GET /v1/sandboxes/{id}/processes/{pid}/output": hidden({ ownerFails: "no process runs" }),
  "POST /v1/sandboxes/{id}/processes/{pid}/input": hidden({ body: "input" }),
  "DELETE /v1/sandboxes/{id}/processes/{pid}": hidden(),
  "PUT /v1/sandboxes/{id}/processes/{pid}": hidden(json({ signal: 9 })),
  "GET /v1/sandboxes/{id}/files": hidden(FILE),
  "GET /v1/sandboxes/{id}/files/info": hidden(FILE),
  "GET /v1/sandboxes/{id}/files/list": hidden(FOLDER),
  "PUT /v1/sandboxes/{id}/files": hidden({ ...FILE, body: "content" }),
  "POST /v1/sandboxes/{id}/files/mkdir": hidden(json({ path: "/new" })),
  "POST /v1/sandboxes/{id}/files/rename": hidden(json({ from: "/etc/passwd", to: "/new" })),
  "GET /v1/sandboxes/{id}/files/watch": hidden({ ...FILE, ownerFails: "the path is no folder" }),
  "DELETE /v1/sandboxes/{id}/files": hidden(FILE),
  "GET /v1/sandboxes/{id}/log": hidden(),

  "PUT /v1/sandboxes/{id}/egress": hidden(json()),
  "POST /v1/sandboxes/{id}/egress/changes": hidden(json()),
  "GET /v1/sandboxes/{id}/egress/check": hidden({
    query: { method: "GET", url: "https://localhost/" },
  }),
  "GET /v1/sandboxes/{id}/requests": hidden(),
  "POST /v1/secrets": filtered(json({ name: "own-secret", value: "v", hosts: [] })),
  "GET /v1/secrets": filtered(),
  "GET /v1/secrets/{name}": hidden(),
  "GET /v1/secrets/{name}/sandboxes": hidden(),
  "PUT /v1/secrets/{name}": hidden(json({ value: "v" })),
  "DELETE /v1/secrets/{name}": hidden(),

  "POST /v1/networks": filtered(json({ name: "own-network" })),
  "GET /v1/networks": filtered(),
  "GET /v1/networks/{name}": hidden(),
  "DELETE /v1/networks/{name}": hidden(),
  "POST /v1/networks/{name}/pause": hidden(),
  "POST /v1/networks/{name}/resume": hidden(),
  "POST /v1/networks/{name}/fork": hidden(json()),
  "PUT /v1/sandboxes/{id}/networks/{network}": hidden(json()),
  "DELETE /v1/sandboxes/{id}/networks/{network}": hidden(),
  "POST /v1/sandboxes/{id}/lease": hidden({ body: "input" }),
  "POST /v1/sandboxes/{id}/folder": hidden({ query: { path: "/work" }, body: "input" }),
  "POST /v1/sandboxes/{id}/volume-server": hidden({ query: { volume: "data" }, body: "input" }),

  "POST /v1/volumes": filtered(json({ name: "own-volume" })),
  "GET /v1/volumes": filtered(),
  "GET /v1/volumes/{name}": hidden(),
  "POST /v1/volumes/{name}/move": hidden({ ownerFails: "there is no other node" }),
  "DELETE /v1/volumes/{name}": hidden(),
  "PUT /v1/volumes/{name}/copies": hidden(json({ copies: 1 })),
  "POST /v1/volumes/{name}/recover": refused(json()),
  "POST /v1/volumes/{name}/resize": hidden(json({ size_bytes: 2 ** 35 })),
  "POST /v1/volumes/{name}/snapshots": hidden(json()),
  "GET /v1/volumes/{name}/snapshots": hidden(),
  "DELETE /v1/volumes/{name}/snapshots/{snapshot}": hidden({ path: { snapshot: "first" } }),
  "POST /v1/volumes/{name}/rollback": hidden(json({ snapshot: "first" })),

  "POST /v1/sandboxes/{id}/snapshots": hidden(json({ request_id: "taken" })),
  "POST /v1/sandboxes/{id}/rollback": hidden(json({ snapshot_id: "$snapshot" })),
  "GET /v1/snapshots": filtered({}, { query: { project: "$project", snapshot_id: "$snapshot" } }),
  "GET /v1/snapshots/{id}": hidden({ query: { include_request: "1" } }),
  "GET /v1/snapshots/{id}/nodes": hidden(),
  "PUT /v1/snapshots/{id}/copies": hidden(json({ copies: 1 })),
  "POST /v1/snapshots/{id}/nodes": hidden(json({ nodes: ["a"] })),
  "POST /v1/snapshots/{id}/renew": hidden(),
  "GET /v1/snapshots/{id}/export": hidden(),
  "PUT /v1/snapshots/{id}/protection": hidden(json({ protected: true })),
  "DELETE /v1/snapshots/{id}": hidden(),
  "GET /v1/snapshot-operations/{id}": hidden(),
  "GET /v1/lineage": filtered({}, { query: { id: "web" } }),

  "GET /v1/snapshots/{id}/runtime-refs": hidden(),
  "GET /v1/runtime-refs": refused({ query: { sandbox_id: "$sandbox" } }),
  "POST /v1/runtime-refs": refused(json({ snapshot_id: "$snapshot", sandbox_id: "other" })),
  "DELETE /v1/runtime-refs": refused({ query: { sandbox_id: "$sandbox" } }),
  "PUT /v1/nodes/self/runtime-refs": refused(json({ observed: [] })),
};

const CLUSTER = {
  "GET /v1/nodes": filtered(),
  "GET /v1/nodes/self": filtered(),
  "GET /v1/nodes/{id}": filtered(),
  "GET /v1/nodes/{id}/contents": refused(),
  "DELETE /v1/nodes/{id}": refused(),
  "POST /v1/nodes/{id}/drain": refused(),
  "GET /v1/storage": refused(),
  "GET /v1/doctor": refused(),
  "GET /v1/history": filtered(),
  "GET /v1/history/latest": refused(),
  "GET /v1/sandboxes/{id}/history": hidden(),
  "POST /v1/gc": refused(),
  "POST /v1/prune": filtered(json({ images: ["$template"], build_cache: { all_projects: true } })),
  "GET /v1/build-cache": filtered(),
  "POST /v1/retention": refused(json({ dry_run: true })),
  "POST /v1/backup": refused(),
  "GET /v1/bucket": refused(),
  "DELETE /v1/bucket/clusters/{id}": refused(),
  "POST /v1/restore": refused(),
  "GET /v1/restore": refused(),

  "GET /v1/compat": refused(),
  "GET /v1/compat/preview": refused({ query: { agent: "9" } }),
  "POST /v1/compat/rescan": refused(json({ all_nodes: true })),
  "POST /v1/templates/{id}/compat/adopt": refused(),
  "GET /v1/compat/resnapshot": refused(),
  "POST /v1/compat/resnapshot/resume": refused(),

  "GET /v1/cluster": refused(),
  "GET /v1/cluster/refused": refused(),
  "DELETE /v1/cluster/losses": refused(),
  "POST /v1/cluster/join-tokens": refused(),
  "DELETE /v1/cluster/join-tokens/{id}": refused(),
  "POST /v1/cluster/join": refused(),
  "POST /v1/cluster/connect": refused(),
  "POST /v1/cluster/leave": refused(),

  "GET /v1/tokens": refused(),
  "POST /v1/tokens": refused(),
  "DELETE /v1/tokens/{id}": refused(),
  "DELETE /v1/tokens": refused(),
  "GET /v1/projects": filtered(),
  "GET /v1/projects/{name}": hidden(),
  "GET /v1/projects/{name}/quota": hidden(),
  "GET /v1/usage": filtered(),
  "POST /v1/projects": refused(),
  "PUT /v1/projects/{name}": refused(),
  "POST /v1/projects/{name}/suspend": refused(),
  "POST /v1/projects/{name}/resume": refused(),
  "GET /v1/projects/{name}/suspension": refused(),
  "DELETE /v1/projects/{name}": refused(),
  "GET /v1/audit": refused(),
  "GET /v1/audit/verification": refused(),

  // What the stream sends later has a test of its own.
  "GET /v1/events": filtered(),
  "GET /v1/webhooks": filtered(),
  "POST /v1/webhooks": unused(json({ name: "$webhook", url: "ftp://hooks" })),
  "GET /v1/webhooks/{name}": hidden(),
  "PUT /v1/webhooks/{name}": hidden(json({ attempts: 1 })),
  "DELETE /v1/webhooks/{name}": hidden(),
  "POST /v1/webhooks/{name}/test": hidden(),
  "POST /v1/webhooks/{name}/retry": hidden(),

  "GET /healthz": filtered({ query: { verbose: "1" } }),
  "GET /readyz": filtered({ query: { verbose: "1" } }),
  "GET /metrics": filtered(),
  "GET /v1/debug": refused(),
  "GET /v1/openapi.json": filtered(),
};

const E2B = {
  "POST /e2b/sandboxes": hidden(
    json({ templateID: "$template" }),
    json({ templateID: "$snapshot" }),
  ),
  "GET /e2b/sandboxes": filtered(),
  "GET /e2b/sandboxes/{id}": hidden(),
  "DELETE /e2b/sandboxes/{id}": hidden(),
  "POST /e2b/sandboxes/{id}/timeout": hidden(json({ timeout: 1 })),
  "PUT /e2b/sandboxes/{id}/paused-retention": hidden(json({ pausedRetentionSeconds: 3_600 })),
  "POST /e2b/sandboxes/{id}/refreshes": hidden(json()),
  "POST /e2b/sandboxes/{id}/pause": hidden(json()),
  "POST /e2b/sandboxes/{id}/fork": hidden(json()),
  "PUT /e2b/sandboxes/{id}/network": hidden(json()),
  "POST /e2b/sandboxes/{id}/connect": hidden(json()),
  "POST /e2b/sandboxes/{id}/resume": hidden(json()),
  "GET /e2b/sandboxes/{id}/metrics": hidden(),
  "GET /e2b/sandboxes/{id}/logs": hidden(),
  "POST /e2b/sandboxes/{id}/snapshots": hidden(json()),
  "POST /e2b/sandboxes/{id}/rollback": hidden(json({ snapshotID: "$snapshot" })),
  "GET /e2b/sandboxes/metrics": filtered({ query: { sandbox_ids: "$sandbox" } }),
  "POST /e2b/volumes": filtered(json({ name: "own-e2b-volume" })),
  "GET /e2b/volumes": filtered(),
  "GET /e2b/volumes/{name}": hidden(),
  "DELETE /e2b/volumes/{name}": hidden(),
  ...Object.fromEntries(
    [
      ["GET", "dir"],
      ["GET", "path"],
      ["POST", "dir"],
      ["PATCH", "path"],
      ["DELETE", "path"],
    ].map(([method, kind]) => [
      `${method} /e2b/volumecontent/{name}/${kind}`,
      hidden({ path: { name: "$volume" }, query: { path: "/" } }),
    ]),
  ),
  "GET /e2b/volumecontent/{name}/file": hidden({
    path: { name: "$volume" },
    query: { path: "/a" },
    ownerFails: "the volume is empty",
  }),
  "PUT /e2b/volumecontent/{name}/file": hidden({
    path: { name: "$volume" },
    query: { path: "/a" },
    body: "text",
  }),
  "POST /e2b/secrets": filtered(json({ name: "own-e2b-secret", value: "v" })),
  "GET /e2b/secrets": filtered(),
  "GET /e2b/secrets/{name}": hidden(),
  "POST /e2b/secrets/{name}": hidden(json({ value: "v" })),
  "DELETE /e2b/secrets/{name}": hidden(),
  "GET /e2b/snapshots": filtered({}, { query: { name: "$snapshot" } }),

  "GET /e2b/templates": filtered(),
  "POST /e2b/templates": filtered(json({ name: "own-build" })),
  "GET /e2b/templates/{id}": hidden(),
  "POST /e2b/templates/{id}": hidden(json()),
  "PATCH /e2b/templates/{id}": hidden(json({ public: true })),
  "PUT /e2b/templates/{id}/alias": hidden(json({ alias: "mine" })),
  "GET /e2b/default-templates": filtered(),
  "DELETE /e2b/templates/{id}": hidden({}, { path: { id: "$snapshot" } }),
  "GET /e2b/templates/aliases/{name}": hidden(),
  "GET /e2b/templates/{id}/files/{hash}": filtered({ path: { hash: "$upload" } }),
  "PUT /e2b/uploads/{node}": unused({ path: { node: "a" }, body: "archive" }),
  "POST /e2b/templates/{id}/builds/{build}": hidden(json({ fromTemplate: "web" })),
  "GET /e2b/templates/{id}/builds/{build}/status": hidden(),
  "GET /e2b/templates/{id}/builds/{build}/logs": hidden(),
  "GET /e2b/templates/{id}/tags": hidden(),
  "GET /e2b/templates/{id}/builds": hidden(),
  "GET /e2b/templates/{id}/tags/count": hidden(),
  "GET /e2b/templates/{id}/tags/exists": hidden({ query: { tag: "default" } }),
  "GET /e2b/templates/{id}/tags/groups": hidden(),
  "GET /e2b/templates/{id}/tags/{tag}/assignments": hidden({ path: { tag: "default" } }),
  "POST /e2b/templates/tags": hidden(json({ target: "$template", tags: ["v1"] })),
  "DELETE /e2b/templates/tags": hidden(json({ name: "$tag", tags: ["default"] })),
  "GET /e2b/templates/compat": refused(),
  "POST /e2b/templates/compat/{id}/adopt-baseline": hidden({ path: { id: "$template" } }),
  "GET /e2b/teams": filtered(),

  "GET /e2b/events/sandboxes": filtered(),
  "GET /e2b/events/sandboxes/{id}": filtered(),
  "POST /e2b/events/webhooks": unused(json()),
  "GET /e2b/events/webhooks": filtered(),
  "GET /e2b/events/webhooks/{id}": hidden({ ownerFails: "it is not in E2B's form" }),
  "PATCH /e2b/events/webhooks/{id}": hidden(json({ enabled: false })),
  "DELETE /e2b/events/webhooks/{id}": hidden(),
  "GET /e2b/health": filtered(),
};

const CUBE = {
  "POST /cube/template": hidden(cube(PREPARED)),
  "GET /cube/template": hidden({ query: { template_id: "$template", include_request: "true" } }),
  "DELETE /cube/template": hidden(cube({ template_id: "$template" })),
  "PUT /cube/template/{id}/alias": hidden(cube({ alias: "mine" })),
  "POST /cube/template/from-image": filtered(cube(IMAGE)),
  "GET /cube/template/from-image": hidden({ query: { job_id: "$job" } }),
  "POST /cube/template/redo": hidden(cube({ template_id: "$template" })),
  "GET /cube/template/build/{id}/status": hidden(),
  "GET /cube/template/compat": refused(),
  "POST /cube/template/compat": refused(cube({ action: "rescan", node_ids: ["a"] })),
  "GET /cube/rootfs-artifact": hidden({ query: { artifact_id: "$artifact" } }),
  "GET /cube/template/artifact/download": hidden({
    query: { artifact_id: "$artifact" },
    ...OPERATOR_ONLY,
  }),
  "POST /cube/sandbox/commit": hidden(cube({ sandbox_id: "$sandbox" })),
  "POST /cube/sandbox/preview": hidden(
    cube({ annotations: { "cube.master.appsnapshot.template.id": "$template" } }),
  ),
  "POST /cube/sandbox/rollback": hidden(cube({ sandbox_id: "$sandbox", snapshot_id: "$snapshot" })),
  "POST /cube/sandbox/{id}/rollback": hidden(cube({ snapshot_id: "$snapshot" })),
  "POST /cube/snapshot": hidden(cube({ sandbox_id: "$sandbox" })),
  "GET /cube/snapshot": filtered(),
  "GET /cube/snapshot/storage": refused(),
  "GET /cube/snapshot/{id}": hidden({ query: { include_request: "true" } }),
  "GET /cube/snapshot/{id}/compatible-nodes": hidden(),
  "DELETE /cube/snapshot/{id}": hidden(cube({})),
  "GET /cube/operation/{id}": hidden(),
  "GET /cube/ca/{filename}": unused(),
  "GET /internal/meta/nodes": filtered(),
  "GET /internal/meta/nodes/{id}": refused(),
};

/** CubeAPI has some of E2B's routes, and the same requests fit them. */
const CUBE_API: Record<string, ForeignRow> = {
  ...Object.fromEntries(
    Object.entries(E2B)
      .filter(
        ([route]) =>
          !/fork|network|metrics|events|tags|teams|default-|files|upload|content|secrets|retention|builds$/.test(
            route,
          ),
      )
      .map(([route, requests]) => [route.replace("/e2b", "/cubeapi"), requests]),
  ),
  "POST /cubeapi/volumes": filtered(json({ name: "Own_Cube_Volume" })),
};

/** By method and path, as the route declares them, with `/e2b` or `/cubeapi` for those APIs. */
export const FOREIGN_ROUTES: Readonly<Record<string, ForeignRow>> = {
  ...TEMPLATES,
  ...SANDBOXES,
  ...CLUSTER,
  ...E2B,
  ...CUBE_API,
  ...CUBE,
};

const NOUNS: Readonly<Record<string, string>> = {
  ...Object.fromEntries(
    PLACEHOLDERS.flatMap((one) => [one, `${one}s`].map((at) => [at, `$${one}`])),
  ),
  sandboxes: "$sandbox",
  aliases: "$template",
  "volume-snapshots": "$volume:first",
  build: "$job",
  builds: "$job",
  "snapshot-operations": "$operation",
  nodes: "a",
};

/** Returns the route's path with a placeholder, or any valid value, for each parameter. */
export const fillPath = (path: string, given: Request["path"] = {}): string =>
  path.replaceAll(
    /(?<=([^/]+)\/)[{:](\w+)\}?/g,
    (_all, noun: string, name: string) => given[name] ?? NOUNS[noun] ?? "1",
  );
