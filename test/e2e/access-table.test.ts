/**
 * Each kind of caller against each kind of object, through each API, on a daemon with default
 * settings. A caller has reached an object if a response has the object's evidence, which no request
 * contains.
 */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { buildExecutable } from "../support/build.ts";
import { startCli } from "../support/cli-process.ts";
import type { Row, TestDaemon } from "../support/daemon.ts";
import { fillPath } from "../support/foreign-routes.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { Customer } from "../support/projects.ts";
import { OPEN_ROUTES, SERVED_ROUTES } from "../support/served-routes.ts";
import { scaled } from "../support/time-scale.ts";
import { cli } from "../support/web-cluster.ts";
import {
  asOtherUser,
  fromOtherSite,
  overSocket,
  sendWith,
  withToken,
  type Attempt,
  type Send,
} from "./setup/access-callers.ts";
import { connectMcp } from "./setup/mcp-client.ts";

const FILE_TOKEN = "token-of-the-file-0123456789";
const IMAGE = "builtin:busybox";
const VALUE = "value-of-the-variable";
const NOTE = "text-of-the-note";
const GREETING = "hello from a sandbox";

/** What was given to a caller. `use`, `acme` and `zeta` have started none of the operator's sandboxes. */
type Grant = "nothing" | "read" | "use" | "operator" | "acme" | "zeta";
const OPERATORS: readonly Grant[] = ["read", "use", "operator"];
const IDENTIFIED: readonly Grant[] = [...OPERATORS, "acme", "zeta"];

let daemon: TestDaemon;
let dir: string;
const tokens: Partial<Record<Grant, string>> = {};
const ids = { shared: "", commit: "", image: "", snapshot: "", job: "" };
const boxes = { work: "", open: "", acme: "" };

interface Subject {
  readonly what: string;
  readonly allowed: readonly Grant[];
  readonly evidence: string;
  readonly attempts: readonly Attempt[];
}

const get = (...paths: string[]): Attempt[] => paths.map((path) => ({ line: `GET ${path}` }));
const listTemplates = get(
  "/v1/templates",
  "/e2b/templates",
  "/cubeapi/templates",
  "/cube/template",
);
const readTemplate = (name: string): Attempt[] => [
  ...listTemplates,
  ...get(`/v1/templates/${name}`, `/cube/template?template_id=${name}`, "/ui/templates"),
  { line: "POST /v1/resolve", body: { template_id: name } },
];
const start = (name: string): Attempt => ({
  line: "POST /v1/sandboxes",
  body: { template_id: name },
});
const startInDialects = (templateID: string): Attempt[] =>
  ["e2b", "cubeapi"].map((api) => ({ line: `POST /${api}/sandboxes`, body: { templateID } }));
const readNote = (id: string): Attempt[] =>
  get(`/v1/sandboxes/${id}/files?path=/note`, `/ui/sandboxes/${id}/files/download?path=/note`);
const callPort = (id: string): Attempt[] =>
  ["x", "e2b"].map((prefix) => ({
    line: "GET /",
    headers: { [`${prefix}-sandbox-id`]: id, [`${prefix}-sandbox-port`]: "8080" },
  }));
const listVolumes = get("/v1/volumes", "/e2b/volumes", "/cubeapi/volumes", "/ui/volumes");

const subject = (
  what: string,
  allowed: readonly Grant[],
  evidence: string,
  attempts: readonly Attempt[],
): Subject => ({ what, allowed, evidence, attempts });

// prettier-ignore
const listSubjects = (): Subject[] => [
  subject("a shared template", IDENTIFIED, ids.shared, readTemplate("web")),
  subject("a shared template's start", ["use", "operator", "acme", "zeta"], ids.shared, [start("web")]),
  subject("a commit", OPERATORS, ids.commit, readTemplate("mine")),
  subject("a commit's start", ["use", "operator"], ids.commit, [start("mine"), ...startInDialects("mine")]),
  subject("a commit's variable", ["use", "operator"], VALUE, get("/v1/templates/mine/request")),
  subject("a commit's job", OPERATORS, ids.job, get("/v1/jobs", "/ui/jobs")),
  subject("a pulled image", ["use", "operator"], ids.image, get("/v1/images")),
  subject("a snapshot", OPERATORS, ids.snapshot, get("/v1/snapshots", "/e2b/snapshots", "/cubeapi/snapshots", "/cube/snapshot", "/ui/snapshots")),
  subject("a snapshot's start", ["use", "operator"], ids.snapshot, [start("saved")]),
  subject("a sandbox", OPERATORS, boxes.work, get("/v1/sandboxes", "/ui/sandboxes")),
  subject("a sandbox's file", ["operator"], NOTE, readNote("work")),
  subject("a sandbox's token", ["operator"], "envd_token", get("/v1/sandboxes/work")),
  subject("a sandbox's port", ["operator"], GREETING, callPort(boxes.work)),
  subject("a public port", ["nothing", ...IDENTIFIED], GREETING, callPort(boxes.open)),
  subject("a volume", OPERATORS, "own-volume", listVolumes),
  subject("a secret", OPERATORS, "own_key", get("/v1/secrets", "/e2b/secrets", "/ui/secrets")),
  subject("a secret's value", [], VALUE, get("/v1/secrets/own_key", "/e2b/secrets/own_key", "/ui/secrets/own_key")),
  subject("the audit trail", ["operator"], "POST /v1/secrets", get("/v1/audit?action=POST%20/v1/secrets")),
  subject("a project's sandbox", [...OPERATORS, "acme"], boxes.acme, get("/v1/sandboxes", "/ui/sandboxes")),
  subject("that sandbox in the dialects", ["read", "operator", "acme"], boxes.acme, get("/e2b/v2/sandboxes", "/cubeapi/sandboxes")),
  subject("that sandbox's file", ["operator", "acme"], NOTE, readNote(boxes.acme)),
  subject("that sandbox's port", ["operator", "acme"], GREETING, callPort(boxes.acme)),
  subject("a project's volume", [...OPERATORS, "acme"], "acme-volume", get("/v1/volumes", "/ui/volumes")),
];

/** Needs a daemon without tokens. */
async function issueTokens() {
  const operator = await Customer.operator(daemon);
  const issue = async (grant: Grant, request: Row): Promise<Customer> => {
    const customer = await operator.issue(request);
    tokens[grant] = customer.token;
    return customer;
  };
  tokens.operator = operator.token;
  for (const role of ["read", "use"] as const) await issue(role, { role });
  await issue("zeta", { role: "write", project: "zeta" });
  return { operator, acme: await issue("acme", { role: "write", project: "acme" }) };
}

const resetTokens = () => cli(daemon, "token reset");

async function createObjects(): Promise<void> {
  for (const name of ["acme", "zeta"]) await cli(daemon, "project create", name);
  const { operator, acme } = await issueTokens();
  const run = async (owner: Customer, request: Row): Promise<string> => {
    const body = { template_id: "web", ...request };
    const id = String((await owner.json("POST", "/v1/sandboxes", body))["sandbox_id"]);
    await owner.shell(id, `echo ${NOTE} >/note`);
    return id;
  };
  await cli(daemon, "tpl share web");
  boxes.work = await run(operator, { name: "work", env: { KEY: VALUE } });
  boxes.open = await run(operator, { public_ports: true });
  boxes.acme = await run(acme, {});
  await operator.json("POST", "/v1/volumes", { name: "own-volume" });
  await acme.json("POST", "/v1/volumes", { name: "acme-volume" });
  await operator.json("POST", "/v1/secrets", { name: "own_key", value: VALUE, hosts: [] });
  const saved = await operator.json("POST", "/v1/sandboxes/work/snapshots", {
    display_name: "saved",
  });
  const job = await operator.job("/v1/templates/commit", {
    sandbox_id: boxes.work,
    display_name: "mine",
  });
  await cli(daemon, `pull ${IMAGE}`);
  const [image] = await operator.items("/v1/images");
  ids.snapshot = String(saved["snapshot_id"]);
  ids.commit = String(job["template_id"]);
  ids.job = String(job["job_id"]);
  ids.image = String(image?.["template_id"]);
}

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-access-"));
  ({ daemon, templateId: ids.shared } = await startWebDaemon());
  await createObjects();
  await resetTokens();
}, scaled(240_000));
afterAll(async () => {
  await daemon.remove();
  await rm(dir, { recursive: true });
});

async function deleteStarted(text: string): Promise<void> {
  const [id] = /\bsb-[0-9a-f]+/.exec(text) ?? [];
  if (id !== undefined) await overSocket(daemon)({ line: `DELETE /v1/sandboxes/${id}` });
}

/** Lists each attempt whose result differs from the table. */
async function listDifferences(grant: Grant, send: Send): Promise<string[]> {
  const differences: string[] = [];
  for (const { what, allowed, evidence, attempts } of listSubjects()) {
    for (const attempt of attempts) {
      const { status, text } = await send(attempt);
      if (status === 201 && attempt.line.endsWith("/sandboxes")) await deleteStarted(text);
      const isReached = text.includes(evidence);
      if (isReached === allowed.includes(grant)) continue;
      const result = isReached ? "reached" : `refused with ${status} ${text.slice(0, 200)}`;
      differences.push(`${what} by ${attempt.line}: ${result}`);
    }
  }
  return differences;
}

/** Lists the routes that give the caller anything but a refusal. */
async function listOpenRoutes(send: Send): Promise<string[]> {
  const open: string[] = [];
  for (const route of SERVED_ROUTES) {
    const { status, text } = await send({ line: fillPath(route).replaceAll("$", "") });
    // CubeMaster's routes report errors in the body of a 200.
    if (status !== 401 && !text.includes('"ret_code":130401')) open.push(route);
  }
  return open;
}

type Case = readonly [who: string, grant: Grant, connect: () => Send];

function expectTable(cases: readonly Case[]): void {
  it.each(cases)("%s reaches only what was given", async (_who, grant, connect) => {
    expect(await listDifferences(grant, connect())).toEqual([]);
  });
  it("all other routes refuse another user of the host", async () => {
    expect((await listOpenRoutes(asOtherUser(daemon))).sort()).toEqual(OPEN_ROUTES);
  });
}

const tokenOf = (grant: Grant) => () => withToken(daemon, tokens[grant] ?? "");

describe("with access tokens", () => {
  beforeAll(async () => {
    await issueTokens();
    return resetTokens;
  });

  expectTable([
    ["a user of the socket", "operator", () => overSocket(daemon)],
    ["the daemon's user over TCP", "nothing", () => sendWith(daemon.url)],
    ["a token with the role admin", "operator", tokenOf("operator")],
    ["a token with the role use", "use", tokenOf("use")],
    ["a token with the role read", "read", tokenOf("read")],
    ["a project's token", "acme", tokenOf("acme")],
    ["another project's token", "zeta", tokenOf("zeta")],
  ]);

  it.each<[Grant, string[]]>([
    ["operator", [IMAGE, "of-operator"]],
    ["acme", ["of-acme"]],
    ["zeta", ["of-zeta"]],
  ])("docker's clients list for %s only %j", async (grant, expected) => {
    const socketPath = join(dir, `${grant}.sock`);
    const server = ["--server", daemon.url, "--token", tokens[grant] ?? ""];
    const api = startCli(
      await buildExecutable(),
      [...server, "docker-api", "--socket", socketPath],
      {
        env: { XDG_STATE_HOME: dir },
      },
    );
    onTestFinished(async () => {
      api.child.kill();
      await api.ended;
    });
    await api.shows("export DOCKER_HOST=");
    const send = sendWith(daemon.url, { socketPath });
    await send({ line: "POST /volumes/create", body: { Name: `of-${grant}` } });
    const lists = await Promise.all(get("/images/json", "/volumes").map(send));
    const listed = lists.map(({ text }) => text).join();
    const all = [IMAGE, "of-operator", "of-acme", "of-zeta"];
    expect(all.filter((name) => listed.includes(name))).toEqual(expected);
  });

  it("an agent gets none of its user's snapshots, sandboxes, secrets and paths", async () => {
    const agent = await connectMcp(daemon, "--image", "web");
    const refused: [tool: string, input: Row, advice: RegExp][] = [
      ["create_sandbox", { image: "saved" }, /--image/],
      ["create_sandbox", { image: ids.snapshot }, /--image/],
      ["create_sandbox", { image: "mine" }, /--image/],
      ["create_sandbox", { image: `oci:${dir}` }, /--image/],
      ["create_sandbox", { secrets: ["own_key"] }, /--secret/],
      ["run_command", { sandbox_id: boxes.work, command: "cat /note" }, /not made for agents/],
    ];
    for (const [tool, input, advice] of refused) {
      await expect(agent.call(tool, input), JSON.stringify(input)).rejects.toThrow(advice);
    }
  });
});

describe("without any token", () => {
  expectTable([
    ["the daemon's user over TCP", "operator", () => sendWith(daemon.url)],
    ["another user of the host", "nothing", () => asOtherUser(daemon)],
    ["another web site", "nothing", () => fromOtherSite(daemon)],
  ]);

  it("a port takes a link from another site, but no call", async () => {
    const host = "8080-work.sandbox.localhost";
    const send = sendWith(daemon.url, { headers: { host, "sec-fetch-site": "cross-site" } });
    const link = { "sec-fetch-mode": "navigate", "sec-fetch-dest": "document" };
    expect((await send({ line: "GET /", headers: link })).text).toContain(GREETING);
    const upgrade = {
      connection: "upgrade",
      upgrade: "websocket",
      origin: "https://other.example",
    };
    for (const attempt of [
      { line: "POST /" },
      { line: "GET /" },
      { line: "GET /", headers: upgrade },
    ]) {
      expect(await send(attempt)).toEqual({
        status: 403,
        text: expect.stringContaining("--public-ports"),
      });
    }
  });
});

describe("with only api_token_file", () => {
  beforeAll(async () => {
    await writeFile(join(dir, "token"), FILE_TOKEN);
    await daemon.stop();
    await daemon.start({ flags: ["--api-token-file", join(dir, "token")] });
    return async () => {
      await daemon.stop();
      await daemon.start();
    };
  });

  expectTable([
    ["the daemon's user over TCP", "nothing", () => sendWith(daemon.url)],
    ["the file's token", "operator", () => withToken(daemon, FILE_TOKEN)],
  ]);
});
