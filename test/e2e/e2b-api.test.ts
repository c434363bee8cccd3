/**
 * E2B's REST API with real guests, by the requests of its Python SDK and of older clients. Each is
 * sent to the node that has the sandbox, and to the other one.
 */
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { waitFor, type Row } from "../support/daemon.ts";
import { GuestPair } from "../support/guest-pair.ts";
import { cli } from "../support/web-cluster.ts";

let pair: GuestPair;
let template: string;
/** Settings of node 1, for its next start. */
const settings: Record<string, string> = {};

beforeAll(async () => {
  pair = await GuestPair.make((index) => (index === 1 ? { env: settings } : {}));
  template = await pair.template("web");
  await pair.template("only", [0]);
});
afterAll(() => pair.remove());

/** The headers of the Python SDK. */
const HEADERS = {
  "x-api-key": "e2b_0000000000000000000000000000000000000000",
  "user-agent": "e2b-python-sdk/2.34.0",
  package_version: "2.34.0",
  publisher: "e2b",
  lang: "python",
};

interface Said {
  readonly status: number;
  readonly body: unknown;
  readonly headers: Headers;
}

async function send(index: number, request: string, body?: Row, more: Row = {}): Promise<Said> {
  const [method = "", path = ""] = request.split(" ");
  const node = pair.node(index);
  const response = await node.fetch(node.url, `/e2b${path}`, {
    method,
    headers: {
      ...HEADERS,
      "content-type": "application/json",
      ...(more as Record<string, string>),
    },
    ...(body === undefined ? {} : { body: JSON.stringify(body) }),
  });
  const text = await response.text();
  const parsed: unknown = text === "" ? undefined : JSON.parse(text);
  return { status: response.status, body: parsed, headers: response.headers };
}

async function create(index: number, more: Row = {}): Promise<Row> {
  const { status, body } = await send(index, "POST /sandboxes", {
    templateID: "web",
    timeout: 600,
    autoPause: false,
    secure: true,
    ...more,
  });
  expect(status, JSON.stringify(body)).toBe(201);
  return body as Row;
}
const kill = (id: unknown) => send(0, `DELETE /sandboxes/${String(id)}`);

describe("a sandbox", () => {
  it("is created with its fields, shown by any node, and killed", async () => {
    const made = await create(0, {
      metadata: { app: "a=b c" },
      envVars: { ONE: "1" },
      autoPause: true,
      autoResume: { enabled: true },
      network: { allowOut: ["10.1.0.0/16"], denyOut: ["0.0.0.0/0"] },
    });
    const port = new URL(pair.node(0).url).port;
    expect(made).toMatchObject({ templateID: template, alias: "web", envdVersion: "0.6.4" });
    expect(made["domain"]).toBe(`sandbox.localhost:${port}`);
    expect(made["envdAccessToken"]).toMatch(/./);
    const id = String(made["sandboxID"]);
    expect(id).toMatch(/^[a-z0-9-]{1,50}$/);
    for (const index of [0, 1]) {
      expect(await send(index, `GET /sandboxes/${id}`)).toMatchObject({
        status: 200,
        body: {
          sandboxID: id,
          templateID: template,
          state: "running",
          metadata: { app: "a=b c" },
          cpuCount: 1,
          memoryMB: 128,
          volumeMounts: [],
          lifecycle: { onTimeout: "pause", autoResume: true },
          network: { allowOut: ["10.1.0.0/16"], denyOut: ["0.0.0.0/0"], allowPublicTraffic: true },
        },
      });
    }
    expect((await send(1, `DELETE /sandboxes/${id}`)).status).toBe(204);
    for (const index of [0, 1]) {
      const gone = await send(index, `GET /sandboxes/${id}`);
      expect(gone).toMatchObject({ status: 404, body: { code: 404 } });
      expect((await send(index, `DELETE /sandboxes/${id}`)).status).toBe(404);
    }
  });

  it("hides the servers on its loopback, and so do its copies, wherever they run", async () => {
    const [first, second] = [pair.node(0), pair.node(1)];
    const start = async (more: Row) => String((await create(0, more))["sandboxID"]);
    const id = await start({ network: { exposeLocalhostPorts: false }, mcp: {}, iam: null });
    const serve = "busybox httpd -p 127.0.0.1:9229 -h /etc; busybox httpd -p 9230 -h /etc";
    const readStatuses = (sandboxId: string) =>
      Promise.all(
        [9_229, 9_230].map(async (port) => {
          const headers = { "e2b-sandbox-id": sandboxId, "e2b-sandbox-port": String(port) };
          return (await second.fetch(second.url, "/hosts", { headers })).status;
        }),
      );
    const expectHidden = async (sandboxId = id) =>
      expect(await readStatuses(sandboxId)).toEqual([502, 200]);
    await cli(first, `sandbox exec ${id} -- sh -c`, serve);
    await expectHidden();
    await send(0, `POST /sandboxes/${id}/pause`, {});
    await send(0, `POST /sandboxes/${id}/connect`, { timeout: 600 });
    await expectHidden();
    const { body: forks } = await send(0, `POST /sandboxes/${id}/fork`, {});
    const [{ sandbox: fork }] = forks as [{ sandbox: { sandboxID: string } }];
    const { body: saved } = await send(0, `POST /sandboxes/${id}/snapshots`, {});
    const templateID = (saved as Row)["snapshotID"];
    const restored = await start({ templateID, network: { exposeLocalhostPorts: true } });
    const { node_id } = await first.get(`/v1/sandboxes/${id}`);
    const target = node_id === GuestPair.nodeId(0) ? 1 : 0;
    await cli(first, `sandbox move ${id} ${GuestPair.nodeId(target)}`);
    await pair.node(target).stop();
    await pair.node(target).start();
    await waitFor("the moved sandbox", async () => (await readStatuses(id))[1] === 200);
    for (const copy of [id, fork.sandboxID, restored]) {
      await expectHidden(copy);
      await kill(copy);
    }
    const exposed = await start({ network: { exposeLocalhostPorts: true } });
    await cli(first, `sandbox exec ${exposed} -- sh -c`, serve);
    expect(await readStatuses(exposed)).toEqual([200, 200]);
    await kill(exposed);
    await first.request("DELETE", `/v1/snapshots/${String(templateID).split(":")[0]}`);
  });

  it("changes its end by requests to the other node", async () => {
    const { sandboxID: id } = await create(0, { timeout: undefined });
    const left = async () => {
      const { body } = await send(1, `GET /sandboxes/${String(id)}`);
      return (Date.parse(String((body as Row)["endAt"])) - Date.now()) / 1_000;
    };
    // The default of the route's first version is 15 seconds.
    expect(await left()).toBeLessThan(16);
    expect((await send(1, `POST /sandboxes/${String(id)}/timeout`, { timeout: 900 })).status).toBe(
      204,
    );
    expect(await left()).toBeGreaterThan(800);
    expect((await send(1, `POST /sandboxes/${String(id)}/timeout`, { timeout: 400 })).status).toBe(
      204,
    );
    expect(await left()).toBeLessThan(401);
    expect((await send(1, `POST /sandboxes/${String(id)}/refreshes`, { duration: 5 })).status).toBe(
      204,
    );
    expect(await left()).toBeGreaterThan(300);
    const short = await send(1, `POST /sandboxes/${String(id)}/connect`, { timeout: 5 });
    expect(short).toMatchObject({ status: 200, body: { sandboxID: id } });
    expect(await left()).toBeGreaterThan(300);
    await kill(id);
  });

  it("is paused and resumed by the other node, and ends when its time is over", async () => {
    const { sandboxID } = await create(0);
    const id = String(sandboxID);
    expect((await send(1, `POST /sandboxes/${id}/pause`)).status).toBe(204);
    const again = await send(1, `POST /sandboxes/${id}/pause`, {});
    expect(again).toMatchObject({ status: 409, body: { code: 409 } });
    expect(await send(1, `GET /sandboxes/${id}`)).toMatchObject({ body: { state: "paused" } });
    const resumed = await send(1, `POST /v2/sandboxes/${id}/connect`, { timeout: 60 });
    expect(resumed).toMatchObject({ status: 201, body: { sandboxID: id } });
    expect((await send(0, `POST /sandboxes/${id}/timeout`, { timeout: 0 })).status).toBe(204);
    await waitFor("its end", async () => (await send(1, `GET /sandboxes/${id}`)).status === 404);
  });

  it("is copied, with an entry for each copy", async () => {
    const { sandboxID } = await create(0, { metadata: { app: "fork" } });
    const { status, body } = await send(1, `POST /sandboxes/${String(sandboxID)}/fork`, {
      count: 2,
    });
    expect([status, body]).toMatchObject([201, [{ sandbox: {} }, { sandbox: {} }]]);
    const { body: listed } = await send(1, "GET /v2/sandboxes?metadata=app%3Dfork");
    expect(listed).toHaveLength(3);
    for (const { sandboxID: id } of listed as Row[]) await kill(id);
  });

  it("has metrics and log lines that the CLI can parse", async () => {
    const { sandboxID } = await create(0);
    const id = String(sandboxID);
    const points = await waitFor("two points", async () => {
      const { body } = await send(1, `GET /sandboxes/${id}/metrics`);
      return (body as Row[]).length > 1 ? (body as Row[]) : undefined;
    });
    expect(points[0]!["memTotal"]).toBeGreaterThan(90_000_000);
    expect(points[0]!["diskTotal"]).toBeGreaterThan(points[0]!["diskUsed"] as number);
    expect(points[1]!["timestampUnix"]).toBeGreaterThan(points[0]!["timestampUnix"] as number);
    const since = `start=${String(points[1]!["timestampUnix"])}`;
    const later = await send(1, `GET /sandboxes/${id}/metrics?${since}`);
    expect((later.body as Row[])[0]).toEqual(points[1]);

    const write = async (text: string) => {
      const { url } = pair.node(0);
      const command = ["sh", "-c", `echo ${text} > /proc/1/fd/1`];
      const response = await pair.node(0).fetch(url, `/v1/sandboxes/${id}/processes`, {
        method: "POST",
        headers: { "content-type": "application/json" },
        body: JSON.stringify({ command }),
      });
      expect(await response.text()).toContain('"exited":{"code":0');
    };
    const lines = async (query = "") => {
      const { body } = await send(1, `GET /sandboxes/${id}/logs${query}`);
      return ((body as Row)["logs"] as { timestamp: string; line: string }[]).map((one) => ({
        at: Date.parse(one.timestamp),
        ...(JSON.parse(one.line) as { level: string; logger: string; message: string }),
      }));
    };
    await write("first");
    const first = await waitFor("a line", async () =>
      (await lines()).find(({ message }) => message === "first"),
    );
    expect(first).toMatchObject({ level: "info", logger: "command" });
    await write("second");
    const next = await waitFor("the next", async () => {
      const found = await lines(`?start=${first.at + 1}`);
      return found.length > 0 ? found : undefined;
    });
    expect(next.map(({ message }) => message)).toEqual(["second"]);
    const newer = await send(1, `GET /v2/sandboxes/${id}/logs?direction=backward&limit=1`);
    expect(newer.body).toMatchObject({ logs: [{ message: "second", level: "info" }] });
    await kill(id);
  });

  it("becomes a snapshot, which is found, started at any node, and deleted by its name", async () => {
    const { sandboxID, clientID } = await create(0);
    const id = String(sandboxID);
    const made = await send(1, `POST /sandboxes/${id}/snapshots`, { name: "team/saved:v1" });
    expect(made).toMatchObject({
      status: 201,
      body: { snapshotID: "saved:v1", names: ["saved:v1"] },
    });
    const plain = await send(0, `POST /sandboxes/${id}/snapshots`, {});
    expect(plain.body).toMatchObject({ snapshotID: expect.stringMatching(/^snap-/), names: [] });
    const named = await send(0, "GET /snapshots?name=saved%3Av1");
    expect(named.body).toEqual([made.body]);
    const page = await send(1, `GET /snapshots?sandboxID=${id}&limit=1`);
    expect(page.body).toEqual([plain.body]);
    const token = encodeURIComponent(page.headers.get("x-next-token") ?? "");
    const rest = await send(1, `GET /snapshots?sandboxID=${id}&limit=1&nextToken=${token}`);
    expect([rest.body, rest.headers.get("x-next-token")]).toEqual([[made.body], null]);
    // Only the sandbox's node has the snapshot.
    const started = await create(clientID === "pair-0" ? 1 : 0, { templateID: "saved:v1" });
    expect(started["clientID"]).toBe(clientID);
    await kill(started["sandboxID"]);
    await kill(id);
    const remove = (text: string) => send(1, `DELETE /templates/${encodeURIComponent(text)}`);
    expect((await remove("team/saved:v1")).status).toBe(204);
    expect((await remove("saved:v1")).status).toBe(404);
    expect((await remove(String((plain.body as Row)["snapshotID"]))).status).toBe(204);
    expect((await send(0, "GET /snapshots")).body).toEqual([]);
  });
});

describe("the list", () => {
  it("has the sandboxes of all nodes, in pages, by state, metadata, template and time", async () => {
    const made: string[] = [];
    for (const index of [0, 1, 0]) {
      const one = await create(index, { metadata: { app: "list", "k&y": "ä b" } });
      made.push(String(one["sandboxID"]));
    }
    await send(0, `POST /sandboxes/${made[0]}/pause`, {});
    const ids = async (query: string, index = 1) => {
      const { body } = await send(index, `GET ${query}`);
      return (body as Row[]).map((one) => String(one["sandboxID"]));
    };
    // The SDK encodes each part once more than the query string needs.
    const twice = encodeURIComponent(
      new URLSearchParams({ [encodeURIComponent("k&y")]: encodeURIComponent("ä b") }).toString(),
    );
    const all = `/v2/sandboxes?metadata=${twice}`;
    expect(await ids(all)).toEqual([...made].reverse());
    expect(await ids(`${all}&order=asc&template=web`)).toEqual(made);
    expect(await ids(`${all}&state=paused`)).toEqual([made[0]]);
    expect(await ids(`${all}&template=unknown`)).toEqual([]);
    expect(await ids(`/sandboxes?metadata=${twice}`)).toEqual([made[2], made[1]]);
    const { body } = await send(0, `GET /sandboxes/${made[1]}`);
    const at = encodeURIComponent(String((body as Row)["startedAt"]));
    expect(await ids(`${all}&startedAfter=${at}`)).toEqual([made[2], made[1]]);
    const first = await send(0, `GET ${all}&limit=2`);
    const token = encodeURIComponent(first.headers.get("x-next-token") ?? "");
    expect(first.body).toHaveLength(2);
    expect(await ids(`${all}&limit=2&nextToken=${token}`)).toEqual([made[0]]);
    for (const id of made) await kill(id);
  });
});

describe("a request", () => {
  it("with an idempotency key starts one sandbox, whichever nodes get it", async () => {
    const key = { "idempotency-key": "one-of-a-kind" };
    const body = { templateID: "web", timeout: 300 };
    const [first, same, other] = [
      await send(0, "POST /v2/sandboxes", body, key),
      await send(0, "POST /v2/sandboxes", body, key),
      await send(1, "POST /v2/sandboxes", body, key),
    ];
    expect([first.status, same.status, other.status]).toEqual([201, 201, 201]);
    const id = (first.body as Row)["sandboxID"];
    expect([same.body, other.body]).toMatchObject([{ sandboxID: id }, { sandboxID: id }]);
    const changed = await send(0, "POST /v2/sandboxes", { ...body, timeout: 1 }, key);
    expect(changed.status).toBe(422);
    await kill(id);
  });

  it.each([
    ["autoResume", { autoPause: true, autoPauseMemory: false, autoResume: { enabled: true } }],
    ["iam", { iam: { tokens: { a: { audience: "x", tokenType: "JWT-SVID" } } } }],
    ["mcp", { mcp: { exa: { apiKey: "x" } } }],
    [
      "network.rules",
      {
        network: {
          rules: { "a.example": [{ transform: { headers: { a: "${e2b.identity.tokens.a}" } } }] },
        },
      },
    ],
    ["network.dnsServers", { network: { dnsServers: [] } }],
    ["network.allowOut[0]", { network: { allowOut: ["a.example"] } }],
    ["aFieldOfTomorrow", { aFieldOfTomorrow: 1 }],
    ["allowSomething", { allowSomething: false }],
    ["network.allowedPorts", { network: { allowedPorts: [] } }],
    ["autoResume.limits", { autoResume: { enabled: false, limits: {} } }],
    ["timeout", { timeout: "soon" }],
  ])("for what is not offered is refused by the field's name: %s", async (field, more) => {
    const { status, body } = await send(0, "POST /v2/sandboxes", { templateID: "web", ...more });
    expect(status).toBe(400);
    expect(body).toMatchObject({ code: 400, message: expect.stringContaining(field) });
  });

  it("for a missing template, sandbox or route gets 404 in E2B's form", async () => {
    const unknown = await send(0, "POST /sandboxes", { templateID: "nothing" });
    expect(unknown).toMatchObject({ status: 404, body: { code: 404 } });
    const gone = await send(1, "POST /sandboxes/sb-none/connect", { timeout: 5 });
    expect(gone).toMatchObject({ status: 404, body: { code: 404 } });
    const route = await send(0, "GET /v9/marvels");
    expect(route.body).toMatchObject({
      code: 501,
      message: "GET /v9/marvels is not implemented here",
    });
    await pair.node(0).says("e2b-python-sdk/2.34.0");
  });

  it("finds templates by id, name and name with a tag", async () => {
    await pair.node(0).request("PUT", "/v1/tags/web-stable", { template_id: template });
    for (const name of [template, "web", "web:default", "team/web", "web:stable"]) {
      const { body } = await send(1, `GET /templates/aliases/${encodeURIComponent(name)}`);
      expect(body).toEqual({ templateID: template, public: false });
    }
    const list = await send(1, "GET /templates?teamID=x");
    expect(list.body).toHaveLength(2);
    expect((list.body as Row[]).filter(({ templateID }) => templateID === template)).toMatchObject([
      { templateID: template, aliases: ["web"], names: ["web"], createdBy: null, memoryMB: 128 },
    ]);
    expect((await send(1, "GET /v2/templates")).body).toEqual(list.body);
    expect((await send(1, "GET /teams")).body).toMatchObject([{ isDefault: true }]);
  });
});

describe("a sandbox starts", () => {
  it("where its template is, whichever node is called", async () => {
    const made = await create(1, { templateID: "only" });
    expect(made["clientID"]).toBe("pair-0");
    expect(made["domain"]).toBe(`sandbox.localhost:${new URL(pair.node(1).url).port}`);
    await kill(made["sandboxID"]);
  });

  it("at another node when the called node has no memory for it", async () => {
    await pair.node(1).stop();
    settings["TEMPLATECENTER_MEMORY_RESERVE"] = "100000000";
    await pair.node(1).start();
    const made = await waitFor("the other node", async () => {
      const { status, body } = await send(1, "POST /v2/sandboxes", { templateID: "web" });
      return status === 201 ? (body as Row) : undefined;
    });
    expect(made["clientID"]).toBe("pair-0");
    await kill(made["sandboxID"]);
    await pair.node(0).stop();
    const refused = await send(1, "POST /v2/sandboxes", { templateID: "web" });
    expect(refused).toMatchObject({ status: 503, body: { code: 503, error_code: "no_capacity" } });
    expect(refused.headers.get("should-retry")).toBe("true");
    expect(refused.headers.get("retry-after")).toMatch(/^\d+$/);
    await pair.node(0).start();
    await pair.node(1).stop();
    delete settings["TEMPLATECENTER_MEMORY_RESERVE"];
    await pair.node(1).start();
  });
});

it("a sandbox whose node is away is not called gone", async () => {
  const elsewhere: unknown[] = [];
  const { sandboxID } = await waitFor("the pair", async () => {
    const { status, body } = await send(1, "POST /v2/sandboxes", { templateID: "web" });
    if (status !== 201) return undefined;
    if ((body as Row)["clientID"] === "pair-1") return body as Row;
    // It stays for now, so that the other node has the higher load.
    elsewhere.push((body as Row)["sandboxID"]);
    return undefined;
  });
  for (const other of elsewhere) await kill(other);
  const id = String(sandboxID);
  await pair.node(1).kill();
  const away = await send(0, `GET /sandboxes/${id}`);
  expect(away).toMatchObject({ status: 503, body: { code: 503 } });
  expect(away.headers.get("should-retry")).toBe("false");
  await pair.node(1).start();
  await waitFor("its node", async () => (await send(0, `GET /sandboxes/${id}`)).status === 200);
  await kill(id);
});

it("keys are tokens with their roles, and those with the role use see their own sandboxes", async () => {
  // From the first token on, requests over TCP need a token.
  onTestFinished(async () => {
    await cli(pair.node(0), "token reset");
    await waitFor("the reset", async () => (await send(1, "GET /teams")).status === 200);
  });
  const token = async (name: string, more: Row) => {
    const request = { name, e2b: true, ...more };
    const { status, body } = await pair.node(0).request("POST", "/v1/tokens", request);
    expect(status, JSON.stringify(body)).toBe(201);
    return String(body["token"]);
  };
  const admin = await token("admin", { role: "admin" });
  const asAdmin = { authorization: `Bearer ${admin}` };
  const issue = async (name: string) => {
    const request = { name, e2b: true, role: "use", templates: ["web"] };
    const node = pair.node(0);
    const response = await node.fetch(node.url, "/v1/tokens", {
      method: "POST",
      headers: { "content-type": "application/json", ...asAdmin },
      body: JSON.stringify(request),
    });
    return { "x-api-key": String(((await response.json()) as Row)["token"]) };
  };
  const [one, two] = [await issue("one"), await issue("two")];
  expect(one["x-api-key"]).toMatch(/^e2b_[0-9a-f]{40}$/);
  const wrong = await send(0, "GET /v2/sandboxes");
  expect(wrong).toMatchObject({ status: 401, body: { code: 401 } });
  await waitFor(
    "the token",
    async () => (await send(1, "GET /teams", undefined, two)).status === 200,
  );

  const body = { templateID: "web", timeout: 300 };
  const made = await send(0, "POST /v2/sandboxes", body, one);
  expect(made.status, JSON.stringify(made.body)).toBe(201);
  const path = `/sandboxes/${String((made.body as Row)["sandboxID"])}`;
  const refused = await send(0, "POST /v2/sandboxes", { templateID: "only" }, one);
  expect(refused).toMatchObject({ status: 403, body: { code: 403 } });
  // The other node has the template "web" only, and passes on what it cannot start.
  const passed = await send(1, "POST /v2/sandboxes", { templateID: "only" }, one);
  expect(passed.status).toBe(403);
  for (const index of [0, 1]) {
    expect((await send(index, "GET /v2/sandboxes", undefined, one)).body).toHaveLength(1);
    expect((await send(index, "GET /v2/sandboxes", undefined, two)).body).toEqual([]);
    expect((await send(index, `GET ${path}`, undefined, one)).status).toBe(200);
    for (const request of [`GET ${path}`, `DELETE ${path}`, `POST ${path}/pause`]) {
      expect((await send(index, request, undefined, two)).status, request).toBe(403);
    }
  }
  expect((await send(1, `DELETE ${path}`, undefined, asAdmin)).status).toBe(204);
});
