/**
 * At least one call of every operation of the API, in an order in which each can succeed. `$name`
 * stands for a value of an earlier response. The calls are compiled against openapi.json, and sent
 * to a daemon.
 */
type Values = Readonly<Record<string, unknown>>;

export interface ApiCall {
  readonly method: "GET" | "POST" | "PUT" | "DELETE";
  readonly url: string;
  readonly status: number;
  readonly path?: Readonly<Record<string, string | number>>;
  readonly query?: Values;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: unknown;
  /** Names of values to keep, with the fields of the response that have them. */
  readonly keep?: Readonly<Record<string, string>>;
  /** The daemon that gets the request: `b` joins the cluster of `a`. */
  readonly of?: "b";
  /** The response does not end by itself. */
  readonly isEndless?: boolean;
}

type More = Omit<ApiCall, "method" | "url" | "status">;
const call =
  (method: ApiCall["method"]) =>
  (url: string, status: number, more: More = {}): ApiCall => ({ method, url, status, ...more });
const get = call("GET");
const post = call("POST");
const put = call("PUT");
const remove = call("DELETE");

const web = { id: "web" };
const box = { id: "sb-one" };
const hook = { name: "ci" };
const KEY = { "X-API-Key": "$access" };
const TEXT_HASH = "982d9e3eb996f559e633f4d194def3761d909f5a3b647d1a851fead67c32c9d1";
const wait = { Prefer: "wait=600" };

/** @param image reference of the demo image */
export const apiCalls = (image: string): readonly ApiCall[] => [
  get("/healthz", 200, { query: { verbose: true } }),
  get("/readyz", 200, { query: { verbose: false } }),
  get("/metrics", 200),
  get("/v1/openapi.json", 200),

  post("/v1/cluster/join-tokens", 201, { body: {}, keep: { token: "token", tokenId: "token_id" } }),
  post("/v1/cluster/join", 202, { of: "b", body: { token: "$token" } }),
  remove("/v1/cluster/join-tokens/{id}", 204, { path: { id: "$tokenId" } }),
  get("/v1/cluster", 200),
  get("/v1/cluster/refused", 200),
  remove("/v1/cluster/losses", 200),
  post("/v1/cluster/connect", 200, { body: { address: "$address" } }),
  get("/v1/nodes", 200, { query: { limit: 1 } }),
  get("/v1/debug", 200, { query: { guest_output: false } }),
  get("/v1/nodes/self", 200),
  get("/v1/nodes/{id}", 200, { path: { id: "b" } }),
  get("/v1/nodes/{id}/contents", 200, { path: { id: "b" } }),
  get("/v1/storage", 200, { query: { refresh: true } }),
  get("/v1/doctor", 200),
  get("/v1/history", 200, { query: { range: "day" } }),
  get("/v1/history/latest", 200),

  post("/v1/templates/from-image", 200, {
    headers: wait,
    body: {
      source_image_ref: image,
      writable_layer_size: "64Mi",
      display_name: "web",
      exposed_ports: [8080],
      distribution_scope: ["a"],
      container_overrides: {
        resources: { cpu: "1000m", mem: "128Mi" },
        probe: { port: 8080, timeout_ms: 120_000 },
        envs: [{ key: "COLOUR", value: "blue" }],
      },
    },
    keep: { template: "template_id", job: "job_id", artifact: "artifact_id" },
  }),
  put("/v1/uploads/{sha256}", 201, { path: { sha256: TEXT_HASH }, body: "text" }),
  get("/v1/uploads/{sha256}", 200, { path: { sha256: TEXT_HASH } }),
  get("/v1/uploads/{sha256}/content", 200, { path: { sha256: TEXT_HASH } }),
  get("/v1/uploads", 200),
  remove("/v1/uploads/{sha256}", 200, { path: { sha256: TEXT_HASH } }),
  post("/v1/images/inspect", 200, { body: { image } }),
  post("/v1/images/check-login", 400, {
    body: { registry: "no host", registry_username: "me", registry_password: "secret" },
  }),
  post("/v1/images/template", 404, { body: { image, pull: "never" } }),
  get("/v1/images", 200),
  put("/v1/images", 404, { body: { name: "mine:1", image: "missing" } }),
  remove("/v1/images", 404, { query: { name: "missing" } }),
  get("/v1/caller", 200),
  post("/v1/templates/build", 200, {
    headers: wait,
    body: {
      stages: [{ image, steps: [{ type: "env", values: [["COLOUR", "blue"]] }] }],
      cpu: "1",
      memory: "128Mi",
      writable_layer_size: "64Mi",
      distribution_scope: ["a"],
      display_name: "built",
      tags: ["built-1"],
      start: { ready: "true" },
    },
  }),
  get("/v1/templates", 200, { query: { limit: 2, status: "READY" } }),
  get("/v1/templates/{id}", 200, { path: web, query: { include_request: true } }),
  get("/v1/templates/{id}/request", 200, { path: web }),
  post("/v1/templates/{id}/render", 200, { path: web, body: { containers: [null] } }),
  get("/v1/templates/{id}/replicas", 200, { path: web }),
  get("/v1/templates/{id}/kind", 200, { path: web }),
  get("/v1/templates/{id}/why", 200, { path: web }),
  put("/v1/templates/{id}/labels", 200, { path: web, body: { labels: { team: "a", old: null } } }),
  put("/v1/templates/{id}/sharing", 200, { path: web, body: { shared: true } }),
  put("/v1/templates/{id}/protection", 200, { path: web, body: { protected: false } }),
  post("/v1/templates/{id}/compat/adopt", 200, { path: web }),
  get("/v1/jobs", 200, { query: { limit: 5, template_id: "web" } }),
  get("/v1/jobs/{id}", 200, { path: { id: "$job" } }),
  get("/v1/jobs/{id}/events", 200, { path: { id: "$job" } }),
  get("/v1/jobs/{id}/log", 200, { path: { id: "$job" }, query: { limit: 10 } }),
  get("/v1/artifacts", 200, { query: { limit: 1 } }),
  get("/v1/artifacts/{id}", 200, {
    path: { id: "$artifact" },
    query: { include_token: true },
    keep: { download: "download_token" },
  }),
  get("/v1/artifacts/{id}/content", 206, {
    path: { id: "$artifact" },
    headers: { Range: "bytes=0-99", "X-Cube-Artifact-Token": "$download" },
  }),
  get("/v1/artifacts/{id}/packages", 200, { path: { id: "$artifact" } }),
  get("/v1/artifacts/{id}/packages", 200, { path: { id: "$artifact" } }),
  get("/v1/artifacts/{id}/why", 200, { path: { id: "$artifact" } }),
  get("/v1/artifacts/{id}/swarm", 200, { path: { id: "$artifact" } }),
  get("/v1/swarms", 200),
  get("/v1/events", 200, { query: { types: "template,job" }, isEndless: true }),

  get("/v1/compat", 200, { query: { limit: 1, status: "OK", template_id: "web" } }),
  get("/v1/compat/preview", 200, { query: { kernel: "9.9" } }),
  post("/v1/compat/rescan", 200, { body: { all_nodes: true } }),
  get("/v1/compat/resnapshot", 200),
  post("/v1/compat/resnapshot/resume", 200),
  post("/v1/resolve", 200, { body: { template_id: "web" } }),

  post("/v1/sandboxes", 201, {
    body: { template_id: "web", sandbox_id: "sb-one", env: { OWN: "1" } },
  }),
  get("/v1/sandboxes", 200, { query: { limit: 1 } }),
  get("/v1/sandboxes/{id}", 200, { path: box }),
  get("/v1/sandboxes/{id}/log", 200, { path: box }),
  put("/v1/sandboxes/{id}/network", 200, { path: box, body: { deny_out: ["198.51.100.0/24"] } }),
  post("/v1/secrets", 201, { body: { name: "key", value: "first", hosts: ["api.example.com"] } }),
  get("/v1/secrets", 200),
  get("/v1/secrets/{name}", 200, { path: { name: "key" } }),
  get("/v1/secrets/{name}/sandboxes", 200, { path: { name: "key" } }),
  put("/v1/secrets/{name}", 200, { path: { name: "key" }, body: { value: "second" } }),
  remove("/v1/secrets/{name}", 204, { path: { name: "key" } }),
  put("/v1/sandboxes/{id}/egress", 200, {
    path: box,
    body: { rules: [{ action: "deny", host: "api.example.com" }] },
  }),
  post("/v1/sandboxes/{id}/egress/changes", 200, {
    path: box,
    body: { add_rules: [{ action: "deny", path: "/*/admin" }] },
  }),
  get("/v1/sandboxes/{id}/egress/check", 200, {
    path: box,
    query: { method: "GET", url: "https://api.example.com/v1?a=b" },
  }),
  get("/v1/sandboxes/{id}/requests", 200, { path: box }),
  put("/v1/sandboxes/{id}/files", 204, { path: box, query: { path: "/srv/ü 100%" }, body: "text" }),
  get("/v1/sandboxes/{id}/files/list", 200, { path: box, query: { path: "/srv" } }),
  get("/v1/sandboxes/{id}/files/info", 200, { path: box, query: { path: "/srv/ü 100%" } }),
  get("/v1/sandboxes/{id}/files", 200, { path: box, query: { path: "/srv/ü 100%" } }),
  get("/v1/sandboxes/{id}/files", 200, { path: box, query: { path: "/srv", archive: true } }),
  post("/v1/sandboxes/{id}/files/mkdir", 204, { path: box, body: { path: "/srv/old" } }),
  post("/v1/sandboxes/{id}/files/rename", 204, {
    path: box,
    body: { from: "/srv/old", to: "/srv/new" },
  }),
  get("/v1/sandboxes/{id}/files/watch", 200, {
    path: box,
    query: { path: "/srv" },
    isEndless: true,
  }),
  remove("/v1/sandboxes/{id}/files", 204, { path: box, query: { path: "/srv/ü 100%" } }),
  post("/v1/sandboxes/{id}/processes", 200, {
    path: box,
    body: { command: ["sh", "-c", "echo out; echo problem >&2; exit 3"] },
  }),
  post("/v1/sandboxes/{id}/processes", 200, {
    path: box,
    body: { command: ["cat"], stdin: true },
    isEndless: true,
    keep: { pid: "pid" },
  }),
  post("/v1/sandboxes/{id}/processes/attachment/input", 200, {
    path: box,
    body: JSON.stringify({ to: "command", key: "1".repeat(32), position: 0, command: ["echo"] }),
  }),
  get("/v1/sandboxes/{id}/processes", 200, { path: box }),
  get("/v1/sandboxes/{id}/processes/{pid}/output", 200, {
    path: { ...box, pid: "$pid" },
    isEndless: true,
  }),
  post("/v1/sandboxes/{id}/processes/{pid}/input", 204, {
    path: { ...box, pid: "$pid" },
    query: { end: false },
    body: "typed",
  }),
  put("/v1/sandboxes/{id}/processes/{pid}", 204, {
    path: { ...box, pid: "$pid" },
    body: { signal: 9 },
  }),
  remove("/v1/sandboxes/{id}/processes/{pid}", 204, { path: { ...box, pid: "$pid" } }),
  get("/v1/sandboxes/{id}/top", 200, { path: box }),
  get("/v1/sandboxes/{id}/config", 200, { path: box }),
  get("/v1/nodes/{node}/sandbox-configs", 200, { path: { node: "a" }, query: { ids: box.id } }),
  post("/v1/sandboxes/{id}/main", 409, { path: box }),
  put("/v1/sandboxes/{id}/settings", 200, { path: box, body: { restart: "no" } }),
  post("/v1/sandboxes/{id}/signal", 204, { path: box, body: { signal: 28 } }),
  get("/v1/sandboxes/{id}/wait", 200, { path: box, query: { timeout_s: 0 } }),
  post("/v1/sandboxes/{id}/ports/{port}", 200, {
    path: { ...box, port: "8080" },
    body: "GET / HTTP/1.0\r\n\r\n",
  }),
  put("/v1/sandboxes/{id}/timeout", 200, { path: box, body: { timeout_s: 900 } }),
  get("/v1/sandboxes/{id}/stats", 200, { path: box }),
  get("/v1/sandboxes/{id}/history", 200, { path: box }),
  post("/v1/sandboxes/{id}/fork", 201, { path: box, body: { count: 1 } }),
  post("/v1/sandboxes/{id}/pause", 200, { path: box }),
  post("/v1/sandboxes/{id}/resume", 201, { path: box }),
  post("/v1/sandboxes/{id}/start", 409, { path: box }),
  post("/v1/sandboxes/{id}/resize", 200, { path: box, body: { cpus: 1 } }),
  post("/v1/sandboxes/{id}/move", 404, { path: { id: "none" }, body: {} }),
  post("/v1/volumes/{name}/move", 404, { path: { name: "none" }, body: {} }),
  post("/v1/sandboxes/{id}/recover", 404, { path: { id: "none" }, body: {} }),
  put("/v1/templates/{id}/durable", 200, { path: web, body: { durable: null } }),
  put("/v1/templates/{id}/sleep", 200, { path: web, body: { sleep_after_s: null } }),

  post("/v1/sandboxes/{id}/snapshots", 201, {
    path: box,
    body: { display_name: "before" },
    keep: { snapshot: "snapshot_id", operation: "operation_id" },
  }),
  get("/v1/snapshots", 200, { query: { limit: 1, sandbox_id: "sb-one" } }),
  get("/v1/snapshots/{id}", 200, { path: { id: "$snapshot" }, query: { include_request: true } }),
  get("/v1/snapshots/{id}/nodes", 200, { path: { id: "$snapshot" } }),
  get("/v1/snapshots/{id}/runtime-refs", 200, { path: { id: "web" }, query: { limit: 1 } }),
  get("/v1/snapshot-operations/{id}", 200, { path: { id: "$operation" } }),
  get("/v1/lineage", 200, { query: { id: "web" } }),
  put("/v1/snapshots/{id}/protection", 200, {
    path: { id: "$snapshot" },
    body: { protected: false },
  }),
  post("/v1/sandboxes/{id}/rollback", 200, { path: box, body: { snapshot_id: "$snapshot" } }),
  post("/v1/snapshots/{id}/nodes", 200, { path: { id: "$snapshot" }, body: { nodes: ["b"] } }),
  put("/v1/snapshots/{id}/copies", 200, { path: { id: "$snapshot" }, body: { copies: 2 } }),
  post("/v1/snapshots/{id}/renew", 204, { path: { id: "$snapshot" } }),
  get("/v1/snapshots/{id}/export", 200, { path: { id: "$snapshot" } }),
  post("/v1/templates/commit", 200, {
    headers: wait,
    body: { sandbox_id: "sb-one", display_name: "committed", distribution_scope: ["a"] },
    keep: { committed: "template_id", frozen: "artifact_id" },
  }),

  post("/v1/volumes", 201, { body: { name: "data", size_bytes: 33_554_432 } }),
  post("/v1/volumes/{name}/snapshots", 201, { path: { name: "data" }, body: { name: "empty" } }),
  get("/v1/volumes/{name}/snapshots", 200, { path: { name: "data" } }),
  post("/v1/volumes/{name}/resize", 200, { path: { name: "data" }, body: { size_bytes: 2 ** 26 } }),
  post("/v1/volumes/{name}/rollback", 200, { path: { name: "data" }, body: { snapshot: "empty" } }),
  remove("/v1/volumes/{name}/snapshots/{snapshot}", 204, {
    path: { name: "data", snapshot: "empty" },
  }),
  put("/v1/volumes/{name}/copies", 200, { path: { name: "data" }, body: { copies: 1 } }),
  post("/v1/volumes/{name}/recover", 409, { path: { name: "data" }, body: {} }),
  get("/v1/volumes", 200),
  get("/v1/volumes/{name}", 200, { path: { name: "data" } }),
  post("/v1/sandboxes", 201, {
    body: { template_id: "web", sandbox_id: "sb-two", volumes: [{ name: "data", path: "/data" }] },
  }),
  post("/v1/sandboxes/{id}/lease", 200, { path: { id: "sb-two" }, body: "-" }),
  post("/v1/sandboxes/{id}/volume-server", 200, {
    path: { id: "sb-two" },
    query: { volume: "data" },
    body: "-",
  }),
  post("/v1/sandboxes/{id}/folder", 404, {
    path: { id: "sb-two" },
    query: { path: "/work" },
    body: "-",
  }),
  post("/v1/networks", 201, { body: { name: "shop" } }),
  put("/v1/sandboxes/{id}/networks/{network}", 200, {
    path: { id: "sb-two", network: "shop" },
    body: { aliases: ["db"] },
  }),
  get("/v1/networks", 200),
  get("/v1/networks/{name}", 200, { path: { name: "shop" } }),
  remove("/v1/sandboxes/{id}/networks/{network}", 204, { path: { id: "sb-two", network: "shop" } }),
  post("/v1/networks/{name}/pause", 204, { path: { name: "shop" } }),
  post("/v1/networks/{name}/resume", 204, { path: { name: "shop" } }),
  post("/v1/networks/{name}/fork", 201, { path: { name: "shop" }, body: {} }),
  remove("/v1/networks/{name}", 204, { path: { name: "shop" } }),
  post("/v1/sandboxes/{id}/stop", 200, { path: { id: "sb-two" }, body: { grace_s: 0 } }),
  remove("/v1/sandboxes/{id}", 204, { path: { id: "sb-two" } }),
  remove("/v1/volumes/{name}", 204, { path: { name: "data" } }),

  post("/v1/sandbox-batches", 200, { body: { template_id: "web", count: 1, name: "batch" } }),
  remove("/v1/sandboxes/{id}", 204, { path: { id: "batch-1" } }),

  get("/v1/runtime-refs", 200, { query: { sandbox_id: "sb-one" } }),
  post("/v1/runtime-refs", 201, { body: { snapshot_id: "$template", sandbox_id: "other" } }),
  remove("/v1/runtime-refs", 200, { query: { sandbox_id: "other" } }),
  put("/v1/nodes/self/runtime-refs", 204, { body: { observed: [] } }),
  remove("/v1/sandboxes/{id}", 204, { path: box }),
  remove("/v1/snapshots/{id}", 200, { path: { id: "$snapshot" } }),

  put("/v1/tags/{name}", 200, { path: { name: "prod" }, body: { template_id: "committed" } }),
  put("/v1/tags/{name}", 200, { path: { name: "prod" }, body: { template_id: "web" } }),
  post("/v1/tags/{name}/rollback", 200, { path: { name: "prod" }, body: {} }),
  get("/v1/tags", 200, { query: { limit: 1 } }),
  get("/v1/tags/{name}", 200, { path: { name: "prod" } }),
  remove("/v1/tags/{name}", 204, { path: { name: "prod" } }),

  post("/v1/backup", 200, { query: { files: "none" }, keep: { backup: "" } }),
  post("/v1/restore", 202, { query: { merge: true }, body: "$backup" }),
  get("/v1/restore", 200),
  get("/v1/bucket", 200),
  remove("/v1/bucket/clusters/{id}", 404, {
    path: { id: "0123456789abcdef" },
    query: { accept_data_loss: false },
  }),
  get("/v1/templates/{id}/export", 200, { path: web, keep: { bundle: "" } }),
  post("/v1/import", 202, {
    query: { new_id: true, display_name: "imported" },
    body: "$bundle",
    keep: { importJob: "job_id" },
  }),
  post("/v1/jobs/{id}/cancel", 202, { path: { id: "$importJob" } }),
  post("/v1/templates", 201, {
    body: {
      display_name: "prepared",
      distribution_scope: ["a"],
      containers: [
        {
          image: { image: "$artifact" },
          command: ["/bin/httpd", "-f", "-p", "8080", "-h", "/www"],
          resources: { cpu: "1000m", mem: "128Mi" },
          probe: { port: 8080, timeout_ms: 120_000 },
        },
      ],
    },
  }),
  post("/v1/templates/{id}/redo", 202, { path: web, body: { redo_mode: "ALL" } }),
  put("/v1/templates/{id}/alias", 200, { path: { id: "$committed" }, body: { alias: null } }),
  remove("/v1/templates/{id}", 200, { path: { id: "$committed" }, query: { force: true } }),
  post("/v1/artifacts/{id}/undelete", 200, { path: { id: "$frozen" } }),
  post("/v1/prune", 200, { body: { images: ["missing"] } }),
  get("/v1/build-cache", 200),
  post("/v1/gc", 200, { query: { dry_run: true } }),
  post("/v1/retention", 200, { query: { dry_run: true, keep_last: 1, unused_ttl: "720h" } }),

  // No server can listen on port 0, so the test event reaches nobody.
  post("/v1/webhooks", 201, { body: { ...hook, url: "http://127.0.0.1:0/" } }),
  put("/v1/webhooks/{name}", 200, { path: hook, body: { events: ["sandbox.*"] } }),
  post("/v1/webhooks/{name}/test", 200, { path: hook }),
  post("/v1/webhooks/{name}/retry", 204, { path: hook }),
  get("/v1/webhooks", 200),
  get("/v1/webhooks/{name}", 200, { path: hook }),
  remove("/v1/webhooks/{name}", 204, { path: hook }),

  get("/v1/audit", 200, { query: { limit: 5 } }),
  get("/v1/audit/verification", 200),
  post("/v1/projects", 201, { body: { name: "acme" } }),
  put("/v1/projects/{name}", 200, { path: { name: "acme" }, body: { image_paths: ["/srv"] } }),
  get("/v1/projects/{name}", 200, { path: { name: "acme" } }),
  get("/v1/projects", 200),
  get("/v1/projects/{name}/quota", 200, { path: { name: "acme" } }),
  get("/v1/usage", 200, { query: { period: "day" } }),
  post("/v1/projects/{name}/suspend", 200, { path: { name: "acme" }, body: { reason: "unpaid" } }),
  get("/v1/projects/{name}/suspension", 200, { path: { name: "acme" } }),
  post("/v1/projects/{name}/resume", 200, { path: { name: "acme" }, body: {} }),
  remove("/v1/projects/{name}", 204, { path: { name: "acme" } }),
  post("/v1/tokens", 201, { body: { role: "admin", name: "first" }, keep: { access: "token" } }),
  // Since the first token, every request needs one.
  get("/v1/tokens", 200, { headers: KEY }),
  post("/v1/tokens", 201, { headers: KEY, body: { role: "read" }, keep: { reader: "token_id" } }),
  remove("/v1/tokens/{id}", 204, { headers: KEY, path: { id: "$reader" } }),
  remove("/v1/tokens", 204, { headers: KEY }),

  post("/v1/nodes/{id}/drain", 204, { path: { id: "b" }, body: {} }),
  remove("/v1/nodes/{id}", 204, { path: { id: "b" }, query: { accept_data_loss: true } }),
  post("/v1/cluster/leave", 202, { query: { accept_data_loss: true } }),
];
