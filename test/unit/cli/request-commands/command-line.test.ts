/** Each generated line runs in the real command line, against a server that records what it sends. */
import { once } from "node:events";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text as readText } from "node:stream/consumers";
import { split } from "shlex";
import { afterAll, beforeAll, expect, test } from "vitest";
import { toCommandLine } from "../../../../src/cli/request-commands/command-line.ts";
import { ROUTE_COMMANDS } from "../../../../src/cli/request-commands/route-commands.ts";
import { runCli } from "../../../../src/cli/run.ts";
import type { CliIo } from "../../../../src/client/api/io.ts";
import { createPrinter } from "../../../../src/client/api/plain-text.ts";
import { ROUTES } from "../../../../src/daemon/http/v1/all.ts";
import {
  type ApiRequest,
  type ApiRoute,
  splitRoute,
  toApiPath,
} from "../../../../src/domain/index.ts";
import { realClock } from "../../../../src/system/clock.ts";

type Body = Record<string, unknown>;
type Query = NonNullable<ApiRequest["query"]>;

const SECRET = `whsec_${"c2VjcmV0".repeat(4)}`;
const ODD = `it's "a $b" \\ *`;
const GIB = 1024 ** 3;

const FOUND = { template_id: "web" };
const changes: { method: string; url: string; body: string }[] = [];
/** Refuses each change, which ends the command, and answers the lookups before it. */
const server = createServer((request, response) => {
  void readText(request).then((body) => {
    const { method = "", url = "" } = request;
    const isChange = method !== "GET" || url.endsWith("/export");
    if (isChange) changes.push({ method, url, body });
    response.writeHead(isChange ? 409 : 200, { "content-type": "application/json" });
    response.end(JSON.stringify(isChange ? { code: "wrong_status", detail: "recorded" } : FOUND));
  });
});
let folder = "";

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), "tc-lines-"));
  await writeFile(join(folder, "FILE"), SECRET);
  await once(server.listen(0, "127.0.0.1"), "listening");
});

afterAll(async () => {
  server.close();
  await rm(folder, { recursive: true });
});

const PARAMS = { id: "my-id", name: "my-name", snapshot: "my-snapshot" };
const post = (route: ApiRoute, body?: Body): ApiRequest => ({ route, params: PARAMS, body });
const ask = (route: ApiRoute, query: Query): ApiRequest => ({ route, params: PARAMS, query });

const findSchema = (route: ApiRoute) =>
  ROUTES.find(({ spec }) => `${spec.method.toUpperCase()} ${spec.path}` === route)?.spec.body;

/** Applies the defaults of the API. */
function readRequest(route: ApiRoute, method: string, url: string, body: () => unknown) {
  const { pathname, searchParams } = new URL(url, "http://localhost");
  searchParams.sort();
  const parsed = findSchema(route)?.parse(body());
  return { method, pathname, query: [...searchParams], body: parsed };
}

/** Runs the request's line, and expects its only change to be `sent`. */
async function expectSent(request: ApiRequest, sent = request): Promise<void> {
  const line = toCommandLine(request) ?? expect.fail(`no line for ${JSON.stringify(request)}`);
  expect(line).not.toContain(SECRET);
  const [program, ...words] = split(line);
  expect(program).toBe("templatecenter");
  const input = request.body?.["value"] ?? request.body?.["registry_password"];
  let output = "";
  const print = createPrinter((text) => (output += text));
  const io: CliIo = {
    out: print,
    err: print,
    env: { TEMPLATECENTER_DATA_DIR: folder },
    isTty: false,
    columns: 0,
    readStdin: async () => (typeof input === "string" ? input : ""),
    async *stdin() {},
    write: async () => {},
    interrupted: new AbortController().signal,
    clock: realClock,
  };
  const address = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const args = words.map((word) => (word === "FILE" ? join(folder, word) : word));
  changes.length = 0;
  await runCli(["--server", address, ...args], io, { version: "1.2.3" });
  const { route } = request;
  const found = changes.map(({ method, url, body }) =>
    readRequest(route, method, url, () => JSON.parse(body || "{}")),
  );
  const wanted = readRequest(route, splitRoute(route).method, toApiPath(sent), () => ({
    ...sent.body,
  }));
  expect(found, `${line}\n${output}`).toEqual([wanted]);
}

/** `tpl create-from-image` always sends the resources, whose defaults are those of the daemon. */
const RESOURCES = { cpu: "2000m", mem: "2000Mi" };
const fromImage = (body: Body = {}, overrides: Body = {}) =>
  post("POST /v1/templates/from-image", {
    source_image_ref: "debian:13",
    writable_layer_size: "2Gi",
    container_overrides: { resources: RESOURCES, ...overrides },
    ...body,
  });
const run = (body: Body = {}) => post("POST /v1/sandboxes", { template_id: "web", ...body });
const project = (body: Body) => post("PUT /v1/projects/{name}", body);
const redo = (body: Body) => post("POST /v1/templates/{id}/redo", body);
const secret = (body: Body) => post("PUT /v1/secrets/{name}", body);
const DENY = { action: "deny", methods: ["POST", "PUT"], host: "a.example", path: "/v1/*" };

/** The first request of a route has only what the route requires. */
const REQUESTS: ApiRequest[] = [
  fromImage(),
  fromImage(
    {
      display_name: "web",
      labels: { team: ODD, empty: "", json: "-json" },
      exposed_ports: [80, 443],
      distribution_scope: ["n1", "n2"],
      registry_username: "-me",
      registry_password: SECRET,
      expire_after_s: 7 * 86_400,
      with_cube_ca: false,
      cube_network_config: { allow_internet_access: false, allow_out: ["10.0.0.0/8"] },
    },
    {
      command: ["sh", "-c", ODD],
      args: ["--token", "--json", "--", "-"],
      envs: [{ key: "A", value: "b=c\nd" }],
      probe: { port: 443, path: "/up?x=1&y", period_ms: 500 },
      resources: { cpu: "500m", mem: "512Mi" },
    },
  ),
  redo({}),
  redo({ distribution_scope: ["n1"], memory_only: true, failed_only: true }),
  post("DELETE /v1/templates/{id}"),
  post("PUT /v1/templates/{id}/alias", { alias: "" }),
  post("PUT /v1/templates/{id}/alias", { alias: "-json" }),
  post("PUT /v1/templates/{id}/labels", { labels: { a: ODD, b: null, c: "d-" } }),
  post("PUT /v1/templates/{id}/labels", { labels: { a: "" }, replace: true }),
  ...[true, false].flatMap((isOn) => [
    post("PUT /v1/templates/{id}/protection", { protected: isOn }),
    post("PUT /v1/snapshots/{id}/protection", { protected: isOn }),
    post("PUT /v1/templates/{id}/sharing", { shared: isOn }),
    post("PUT /v1/templates/{id}/durable", { durable: isOn }),
    post("POST /v1/nodes/{id}/drain", { drained: isOn }),
    post("POST /v1/compat/rescan", { all_nodes: isOn }),
  ]),
  ...[90, 0, null].map((sleep_after_s) => post("PUT /v1/templates/{id}/sleep", { sleep_after_s })),
  post("GET /v1/templates/{id}/export"),
  post("POST /v1/import"),
  ask("POST /v1/import", { display_name: "true", distribution_scope: "n1,n2", trust: ["key"] }),
  post("PUT /v1/tags/{name}", { template_id: "web" }),
  post("PUT /v1/tags/{name}", { template_id: "web", expected_template_id: null }),
  post("POST /v1/tags/{name}/rollback"),
  post("DELETE /v1/tags/{name}"),
  post("POST /v1/jobs/{id}/cancel"),
  post("POST /v1/gc"),
  post("POST /v1/retention"),
  ask("POST /v1/retention", { keep_last: "0", unused_ttl: "720h", dry_run: undefined }),
  post("POST /v1/compat/rescan", { node_ids: ["n1", "n2"] }),
  post("POST /v1/templates/{id}/compat/adopt"),
  post("POST /v1/compat/resnapshot/resume"),

  run(),
  run({ template_id: "-web", name: "shop", env: { A: ODD, B: "" }, labels: { a: "--server" } }),
  run({ cpus: "0.5", memory: "512Mi", max_memory: "1500Mi", timeout_s: 5_400, sleep_after_s: 0 }),
  run({
    limits: { cpu_millis: 500, disk_bytes_per_s: 1_500_001, network_bytes_per_s: 5 * 2 ** 20 },
  }),
  run({
    volumes: [
      { name: "data", path: "/my data", read_only: true },
      { name: "logs", path: "/logs" },
    ],
    ports: [{ port: 80 }, { port: 443, host_port: 8443 }],
    networks: [{ name: "shop" }, { name: "back" }],
    node_labels: { zone: "a" },
  }),
  run({
    mounts: [
      { name: "data", path: "/data", fill: true },
      { name: "logs", path: "/logs", read_only: true, fill: false },
    ],
  }),
  run({
    network: { allow_internet_access: false, allow_out: ["*.example.com"], replace: true },
    egress: {
      secrets: [{ name: "KEY" }, { name: "OTHER", variable: "TOKEN" }],
      rules: [DENY, { action: "allow", host: "b.example", headers: { "X-Team": "a b" } }],
      replace: true,
    },
  }),
  post("DELETE /v1/sandboxes/{id}"),
  { route: "DELETE /v1/sandboxes/{id}", params: { id: "--help me" } },
  post("POST /v1/sandboxes/{id}/pause"),
  post("POST /v1/sandboxes/{id}/pause", { mode: "filesystem" }),
  post("POST /v1/sandboxes/{id}/resume"),
  post("POST /v1/sandboxes/{id}/stop"),
  post("POST /v1/sandboxes/{id}/stop", { grace_s: 0 }),
  post("POST /v1/sandboxes/{id}/start"),
  post("PUT /v1/sandboxes/{id}/timeout", { timeout_s: 86_461 }),
  post("PUT /v1/sandboxes/{id}/timeout", { timeout_s: null }),
  post("POST /v1/sandboxes/{id}/resize", { cpus: "2", memory: "1500Mi" }),
  post("POST /v1/sandboxes/{id}/move"),
  post("POST /v1/sandboxes/{id}/fork"),
  post("POST /v1/sandboxes/{id}/recover"),

  post("POST /v1/sandboxes/{id}/snapshots"),
  post("POST /v1/sandboxes/{id}/snapshots", { display_name: "-a b", mode: "filesystem" }),
  post("POST /v1/sandboxes/{id}/rollback", { snapshot_id: "before" }),
  post("POST /v1/snapshots/{id}/nodes", { nodes: "ALL" }),
  post("POST /v1/snapshots/{id}/nodes", { nodes: ["n1", "n2"] }),
  post("PUT /v1/snapshots/{id}/copies", { copies: 2 }),
  post("GET /v1/snapshots/{id}/export"),
  post("DELETE /v1/snapshots/{id}"),

  post("POST /v1/volumes", { name: "data" }),
  post("POST /v1/volumes", { name: "data", size_bytes: 10 * GIB + 1, from: "old:first" }),
  post("DELETE /v1/volumes/{name}"),
  post("POST /v1/volumes/{name}/resize", { size_bytes: 40 * GIB }),
  post("PUT /v1/volumes/{name}/copies", { copies: 2 }),
  post("POST /v1/volumes/{name}/move"),
  post("POST /v1/volumes/{name}/recover"),
  post("POST /v1/volumes/{name}/snapshots"),
  post("POST /v1/volumes/{name}/rollback", { snapshot: "first" }),
  post("DELETE /v1/volumes/{name}/snapshots/{snapshot}"),

  post("POST /v1/networks", { name: "shop" }),
  post("POST /v1/networks", { name: "shop", subnet: "10.9.0.0/24", internal: true }),
  post("DELETE /v1/networks/{name}"),
  post("POST /v1/networks/{name}/pause"),
  post("POST /v1/networks/{name}/resume"),
  post("POST /v1/networks/{name}/fork"),

  post("POST /v1/secrets", { name: "KEY", value: SECRET, hosts: ["a.example", "*.b.example"] }),
  secret({ value: SECRET }),
  secret({ value: SECRET, hosts: ["a.example"], rules: [DENY], replace_rules: true }),
  secret({ value: SECRET, rules: [], replace_rules: true }),
  secret({ rules: [DENY] }),
  secret({ rules: [DENY], replace_rules: true }),
  secret({ rules: [], replace_rules: true }),
  post("DELETE /v1/secrets/{name}"),

  post("POST /v1/webhooks", { name: "hook", url: "https://a.example/?a=1&b=2" }),
  post("PUT /v1/webhooks/{name}", { attempts: 3 }),
  post("PUT /v1/webhooks/{name}", { events: ["sandbox.*", "template.ready"], secret: SECRET }),
  post("PUT /v1/webhooks/{name}", { events: ["*"], url: "https://a.example/" }),
  post("POST /v1/webhooks/{name}/test"),
  post("POST /v1/webhooks/{name}/retry"),
  post("DELETE /v1/webhooks/{name}"),

  post("POST /v1/projects", { name: "acme" }),
  project({}),
  project({ max_memory_mib: 0 }),
  project({ max_memory_mib: 512, max_disk_bytes: 0, max_sandboxes: 0, max_paused_s: 2_592_000 }),
  project({ image_paths: ["/my images", "/b"], private_addresses: [], registry_logins: [] }),
  project({ network: { replace: true, deny_out: ["10.0.0.0/8"] }, sleep_after_s: 0 }),
  post("POST /v1/projects/{name}/suspend"),
  post("POST /v1/projects/{name}/suspend", { reason: `- ${ODD}` }),
  post("POST /v1/projects/{name}/resume"),
  post("DELETE /v1/projects/{name}"),
  post("POST /v1/tokens", { role: "use" }),
  post("POST /v1/tokens", { role: "use", project: "acme", templates: ["web*", "db"] }),
  post("DELETE /v1/tokens/{id}"),

  post("POST /v1/cluster/join-tokens"),
  post("DELETE /v1/cluster/join-tokens/{id}"),
  post("DELETE /v1/cluster/losses"),
  post("POST /v1/nodes/{id}/drain"),
  post("DELETE /v1/nodes/{id}"),
];

test.for(REQUESTS)("the line of $route sends the request (%#)", (request) => expectSent(request));

test("each route of the table is tested, so its command exists", () => {
  const tested = new Set(REQUESTS.map(({ route }) => route));
  expect([...tested].sort()).toEqual(Object.keys(ROUTE_COMMANDS).sort());
});

test.for<[given: ApiRequest, sent: ApiRequest]>([
  [fromImage({ container_overrides: undefined, labels: {}, exposed_ports: [] }), fromImage()],
  [fromImage({}, { resources: { cpu: "2" } }), fromImage()],
  [run({ cpus: 2, memory: "2g" }), run({ cpus: "2", memory: "2048Mi" })],
  [run({ memory: String(GIB) }), run({ memory: "1024Mi" })],
  [run({ env: {}, volumes: [], network: {}, boot: false }), run()],
  [secret({ replace_rules: true }), secret({ rules: [], replace_rules: true })],
  [secret({ rules: [] }), secret({ rules: [], replace_rules: true })],
  [
    { ...run({ env: { A: "-b" } }), run: { command: ["ls", "--name", ODD], isImage: false } },
    run({ env: { A: "-b" }, idle: true }),
  ],
  [redo({ redo_mode: "ALL" }), redo({})],
  [redo({ redo_mode: "NODES", distribution_scope: ["n1"] }), redo({ distribution_scope: ["n1"] })],
  [redo({ redo_mode: "FAILED_ONLY" }), redo({ failed_only: true })],
  [
    redo({ redo_mode: "FAILED_NODES", distribution_scope: ["n1"] }),
    redo({ failed_only: true, distribution_scope: ["n1"] }),
  ],
  [
    post("PUT /v1/templates/{id}/alias", { alias: null }),
    post("PUT /v1/templates/{id}/alias", { alias: "" }),
  ],
  [post("POST /v1/sandboxes/{id}/pause", { mode: "full" }), post("POST /v1/sandboxes/{id}/pause")],
  [ask("DELETE /v1/templates/{id}", { force: "false" }), post("DELETE /v1/templates/{id}")],
])("a value may be sent in another form that the daemon reads alike (%#)", ([given, sent]) =>
  expectSent(given, sent),
);

interface Schema {
  readonly $ref?: string;
  readonly type?: string | string[];
  readonly enum?: unknown[];
  readonly items?: Schema;
  readonly properties?: Record<string, Schema>;
}
interface Operation {
  readonly parameters?: { name: string; in: string; schema: Schema }[];
  readonly requestBody?: { content: Record<string, { schema: Schema } | undefined> };
}
const api = JSON.parse(
  await readFile(new URL("../../../../openapi.json", import.meta.url), "utf8"),
) as {
  paths: Record<string, Record<string, Operation>>;
  components: { schemas: Record<string, Schema> };
};

/** Lists values of a schema. An object has one field in each. */
function listSamples(schema: Schema = {}): unknown[] {
  const { $ref, type, items, properties } = schema;
  if ($ref !== undefined) return listSamples(api.components.schemas[$ref.split("/").at(-1) ?? ""]);
  if (properties !== undefined) {
    return Object.entries(properties).flatMap(([field, schema]) =>
      listSamples(schema).map((value) => ({ [field]: value })),
    );
  }
  const byType: Record<string, unknown[]> = {
    boolean: [true],
    integer: [2, 1_500, 3 * GIB],
    string: ["abc", "10.1.2.3", "1500Mi", "amd64"],
    null: [null],
    array: type === "array" ? listSamples(items).map((item) => [item]) : [],
    object: [{ key: "value" }],
  };
  return schema.enum ?? [type ?? []].flat().flatMap((type) => byType[type] ?? []);
}

/** The list above has these, because the command sends another form of them. */
const RESPELLED = /"(redo_mode|replace_rules|alias":null|mode":"full|(cpu|mem)":"(?!2000))/;

test.for(Object.keys(ROUTE_COMMANDS) as ApiRoute[])(
  "each field of %s is sent as it is, or has no line",
  async (route) => {
    const { method, path } = splitRoute(route);
    const { parameters = [], requestBody } =
      api.paths[path]?.[method.toLowerCase()] ?? expect.fail("the API lacks the route");
    const base = REQUESTS.find((request) => request.route === route) ?? post(route);
    const withQuery = parameters
      .filter((parameter) => parameter.in === "query")
      .flatMap(({ name, schema }) =>
        listSamples(schema).map((value) => ask(route, { [name]: String(value) })),
      );
    const withBody = (listSamples(requestBody?.content["application/json"]?.schema) as Body[])
      .map(({ container_overrides: overrides, ...body }) =>
        overrides ? fromImage({}, overrides as Body) : post(route, { ...base.body, ...body }),
      )
      .filter(({ body }) => findSchema(route)?.safeParse(body).success);
    for (const request of [base, ...withQuery, ...withBody]) {
      if (toCommandLine(request) !== undefined && !RESPELLED.test(JSON.stringify(request)))
        await expectSent(request);
    }
  },
);

test.for<ApiRequest>([
  ask("DELETE /v1/sandboxes/{id}/files", { path: "/a" }),
  { route: "DELETE /v1/sandboxes/{id}" },
  ask("DELETE /v1/sandboxes/{id}", { volumes: "true" }),
  ask("POST /v1/import", { trust: ["a", "b"] }),
  ask("POST /v1/gc", { dry_run: "true", remove: "a" }),
  fromImage({ exposed_ports: [80] }),
  fromImage({ writable_layer_size: undefined }),
  fromImage({ on_demand: false }),
  fromImage({ source_image_ref: "oci:relative/folder" }),
  fromImage({}, { command: [] }),
  fromImage({}, { probe: { port: 80, timeout_ms: 5_000 } }),
  fromImage({}, { probe: { path: "/up" } }),
  redo({ redo_mode: "NODES" }),
  redo({ redo_mode: "ALL", failed_only: true }),
  post("PUT /v1/templates/{id}/labels", { labels: {}, replace: true }),
  run({ main: { command: ["true"] } }),
  run({ main: { user: "me" } }),
  { ...run(), run: { command: ["--", "ls"], isImage: false } },
  run({ labels: { "a=b": "c" } }),
  run({ env: { A: null } }),
  run({ memory: "much" }),
  run({ memory: "512" }),
  run({ timeout_s: 1.5 }),
  run({ volumes: [{ name: "data", path: "/a:b" }] }),
  run({ volumes: [{ name: "./data", path: "/a" }] }),
  run({ volumes: [{ name: "a", path: "/a" }], mounts: [{ name: "b", path: "/b" }] }),
  run({ mounts: [{ name: "data", path: "/a", subpath: "b" }] }),
  run({ networks: [{ name: "none" }] }),
  run({ networks: [{ name: "shop", aliases: ["db"] }] }),
  run({ egress: { rules: [{ ...DENY, name: "first" }] } }),
  run({ egress: { rules: [{ ...DENY, headers: { A: "1", B: "2" } }] } }),
  post("POST /v1/sandboxes/{id}/resize"),
  secret({ hosts: ["a.example"] }),
  secret({ value: " padded " }),
  post("PUT /v1/webhooks/{name}"),
  post("PUT /v1/webhooks/{name}", { events: [] }),
  project({ registry_logins: ["none"] }),
  post("POST /v1/tokens", { name: "ci" }),
  post("POST /v1/tokens", { role: "owner" }),
  post("POST /v1/nodes/{id}/drain", { drained: false, move: true }),
])("no command sends this request to $route (%#)", (request) => {
  expect(toCommandLine(request)).toBeUndefined();
});

test.for<[ApiRequest, string]>([
  [
    project({ max_memory_mib: 512, max_disk_bytes: 50 * GIB, max_paused_s: null }),
    "project update my-name --max-memory 512Mi --max-disk 50Gi --max-paused none",
  ],
  [
    post("POST /v1/tokens", { role: "write", project: "acme", ttl_seconds: 30 * 86_400 }),
    "token create --role write --project acme --expires 30d",
  ],
  [post("POST /v1/volumes/{name}/resize", { size_bytes: "SIZE" }), "volume resize my-name SIZE"],
  [post("POST /v1/tokens", { role: "ROLE" }), "token create --role ROLE"],
  [
    post("POST /v1/secrets", { name: "NAME", value: "VALUE", hosts: ["HOST"] }),
    "secret create NAME --file - --host HOST",
  ],
])("values have their units, and placeholders stay (%#)", ([request, line]) => {
  expect(toCommandLine(request)).toBe(`templatecenter ${line}`);
});
