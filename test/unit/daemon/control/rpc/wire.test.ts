/**
 * Pins the bytes of every request between members and of its response. Members of the released
 * versions send and expect these fields, so a change here needs a new method instead.
 */
import { describe, expect, test } from "vitest";
import { createAuditTrail } from "../../../../../src/daemon/control/access/audit-trail.ts";
import { createRelay } from "../../../../../src/daemon/control/bundles/relay.ts";
import { createDiskRpc, createHolderRpc } from "../../../../../src/daemon/control/disk/disk-rpc.ts";
import { serveJobRpc, createJobRpc } from "../../../../../src/daemon/control/jobs/job-rpc.ts";
import { createClusterRefs } from "../../../../../src/daemon/control/refs/ref-rpc.ts";
import { createCompat } from "../../../../../src/daemon/control/replicas/compat.ts";
import { createSandboxRpc } from "../../../../../src/daemon/control/sandboxes/cluster/sandbox-rpc.ts";
import { shareProgress } from "../../../../../src/daemon/control/webhooks/progress.ts";
import { AppError, runtimeRefSchema, storageSchema } from "../../../../../src/domain/index.ts";
import { generateExamples } from "../../../../fuzz/examples.ts";
import { aManifest } from "../../../../support/bundle.ts";
import { createQueues } from "../../../../support/work.ts";

type Handler = (from: string, body: Uint8Array) => Promise<Uint8Array>;

const text = (bytes: Uint8Array): string => new TextDecoder().decode(bytes);
const json = JSON.stringify;

/**
 * Starts a part on the members `a` and `b`, and records the messages from `a` to `b`.
 * @param deps the dependencies that the part uses in the test, besides transport and members
 */
function pair<Part>(create: (deps: never) => Part, deps: (self: string) => object) {
  const handlers = new Map<string, Handler>();
  const wire: string[] = [];
  const send = (protocol: string, body: Uint8Array): Promise<Uint8Array> => {
    const handler = handlers.get(`b ${protocol}`);
    if (handler === undefined) throw new Error(`b does not serve ${protocol}`);
    return handler("peer-a", body);
  };
  const start = (self: string, other: string): Part => {
    const members = {
      self,
      nodes: () => ["a", "b"],
      others: () => [other],
      has: () => true,
      onChange: subscribe,
      findPeer: (node: string) => `peer-${node}`,
      findNode: (peer: string) => peer.slice("peer-".length),
    };
    const transport = {
      handle: (protocol: string, handler: Handler) => handlers.set(`${self} ${protocol}`, handler),
      async request(_peer: string, protocol: string, body: Uint8Array) {
        wire.push(`${protocol} ${text(body)}`);
        const response = await send(protocol, body);
        wire.push(text(response));
        return response;
      },
    };
    return create({ members, transport, ...deps(self) } as never);
  };
  start("b", "a");
  return { a: start("a", "b"), wire, send };
}

const node = (node_id: string) => ({ node_id, healthy: true });
const nodes = (self: string) => ({ self, get: node, all: () => ["a", "b"].map(node) });
const clock = { monotonic: () => 0, now: () => 0, after: () => ({ cancel: () => undefined }) };
const subscribe = () => () => undefined;

const jobs = () =>
  pair(
    (deps) => {
      serveJobRpc(deps);
      return createJobRpc(deps);
    },
    () => ({
      jobLog: { read: () => [] },
      records: { get: (kind: string) => (kind === "job" ? { status: "RUNNING" } : node("a")) },
      getCredentials: () => ({ username: "u", password: "p" }),
    }),
  );

const manifest = aManifest({
  digest: `sha256:${"ab".repeat(32)}`,
  manifest: { sizeBytes: 65_536, chunkSizeBytes: 65_536, hashes: new Uint8Array(32) },
});
const bundles = () =>
  pair(createRelay, (self) => ({
    clock,
    random: { uuid: () => "e" },
    isUp: () => true,
    findProject: () => undefined,
    open() {
      if (self === "b") return { manifest, body: [Buffer.from("piece")].values() };
      throw new AppError("artifact_source_missing", "not here", { meta: { holders: ["b"] } });
    },
  }));

const sandboxes = () =>
  pair(createSandboxRpc, (self) => ({
    nodes: nodes(self),
    sandboxes: {
      list: () => [],
      ended: () => [{ sandbox_id: "s" }],
      find: () => undefined,
      findEnded: () => ({ sandbox_id: "s" }),
      findSigner: () => "s",
      gate: { movedTo: () => undefined, enter: async () => () => undefined },
    },
    inventory: {
      isStarted: true,
      onRemoteChange: subscribe,
      findSandboxes: () => [],
      inOrder: () => [],
      ownInOrder: () => [],
      saved: { list: () => [] },
    },
    ownVolumes: () => [],
    queues: createQueues(),
    liveness: { onChange: subscribe },
    listArbiters: () => [],
    factBatches: { publishKeys: () => undefined },
    factDeposits: { onDeposit: subscribe },
  }));

const scan = { node_id: "b", healthy: true, scanned: 1, stale: 0, unknown: 0, changed: 0 };
const compat = () =>
  pair(createCompat, (self) => ({
    catalog: { subscribe, list: (kind: string) => (kind === "replica" ? [{ owner: "b" }] : []) },
    records: { get: () => ({}), list: () => [] },
    nodes: { ...nodes(self), onChange: subscribe },
    clock,
    scanner: { scan: () => scan, adopt: () => true },
    publishNode: () => undefined,
  }));

const slice = { reached: 1, reached_at: "t", more: false, head: 1 };
const row = {
  sequence: 1,
  at: "t",
  actor: "x",
  action: "y",
  subject: "z",
  result: "ok",
  request_id: "r",
};
const verdict = { intact: true, rows: 0 };
const audit = () =>
  pair(createAuditTrail, () => ({
    catalog: { subscribe, list: () => [], table: () => ({ get: () => Promise.resolve() }) },
    clock,
    audit: {
      search: () => ({ ...slice, rows: [{ ...row, previous: "hash" }] }),
      verify: () => verdict,
    },
  }));

const storage = generateExamples(storageSchema)[0];
const disk = () =>
  pair(
    (deps) => ({ ...createDiskRpc(deps), ...createHolderRpc(deps) }),
    () => ({
      own: {
        measure: () => storage,
        holds: () => true,
        packages: () => Buffer.from("list"),
        reclaimable: () => ({ orphans: [], evictions: [] }),
      },
    }),
  );

const ref = generateExamples(runtimeRefSchema)[0];
const refs = () =>
  pair(createClusterRefs, (self) => ({
    nodes: nodes(self),
    assertReplica: () => undefined,
    refs: {
      active: () => [],
      acquire: () => ref,
      releaseBySandbox: () => (self === "b" ? 1 : 0),
      fence: () => [],
      unfence: () => undefined,
    },
  }));

const webhooks = () =>
  pair(shareProgress, () => ({
    shared: { dispatchers: new Map() },
    local: { dispatchers: new Map() },
    history: { of: () => undefined },
  }));

describe("requests and responses keep the released form", () => {
  test("about jobs", async () => {
    const { a, wire } = jobs();
    await a.jobLog("b", "j", { after: 3 });
    await a.credentials({ job_id: "j", submitted_to: "b" } as never);
    expect(wire).toEqual([
      'ask {"v":1,"what":"job-log","job_id":"j","after":3,"limit":2000}',
      '{"v":1,"lines":[]}',
      'ask {"v":1,"what":"credentials","job_id":"j"}',
      '{"v":1,"credentials":{"username":"u","password":"p"}}',
    ]);
  });

  test("about bundles, whose pieces are not JSON", async () => {
    const { a, wire } = bundles();
    const { body } = await a.open("t");
    await body.next();
    await body.return?.();
    await expect
      .poll(() => wire)
      .toEqual([
        'bundle {"v":1,"what":"open","template_id":"t"}',
        `{"v":1,"export_id":"e","manifest":${json(manifest)}}`,
        'bundle {"v":1,"what":"next","export_id":"e"}',
        "piece",
        'bundle {"v":1,"what":"close","export_id":"e"}',
        '{"v":1}',
      ]);
  });

  test("about sandboxes", async () => {
    const { a, wire } = sandboxes();
    await a.find("s");
    await a.volumes("b");
    await a.findSigner({ path: "/p", user: "u", operation: "read", signature: "x" });
    await a.list({ name: "n", limit: 2 });
    expect(wire).toEqual([
      'sandboxes {"v":1,"what":"find","sandbox":"s"}',
      '{"v":1,"found":{"sandbox_id":"s","is_ended":true}}',
      'sandboxes {"v":1,"what":"volumes"}',
      '{"v":1,"volumes":[]}',
      'sandboxes {"v":1,"what":"signed","path":"/p","user":"u","operation":"read","signature":"x"}',
      '{"v":1,"sandbox_id":"s"}',
      'sandboxes {"v":1,"what":"list","filter":{"name":"n","limit":3}}',
      '{"v":1,"items":[]}',
    ]);
  });

  test("about compat", async () => {
    const { a, wire } = compat();
    await a.rescan({ node_ids: ["b"], all_nodes: false });
    await a.adopt("t");
    expect(wire).toEqual([
      'compat {"v":1,"what":"scan"}',
      `{"v":1,"scan":${json(scan)}}`,
      'compat {"v":1,"what":"adopt","template_id":"t"}',
      '{"v":1,"updated":1}',
    ]);
  });

  test("about the audit trail, whose responses have no version", async () => {
    const { a, wire } = audit();
    await a.search({ node: "b", actor: "x", limit: 2 });
    await a.verify("a");
    await a.verify("b");
    expect(wire).toEqual([
      'audit {"v":1,"what":"search","filter":{"actor":"x"},"limit":2}',
      json({ ...slice, rows: [row] }),
      'audit {"v":1,"what":"noted","node_id":"a"}',
      '{"noted":[]}',
      'audit {"v":1,"what":"verify","noted":[]}',
      json(verdict),
    ]);
  });

  test("about storage", async () => {
    const { a, wire } = disk();
    await a.measure("b");
    await a.holds("b", "r", "d");
    await a.packages("b", "d");
    await a.reclaimable("b", true, "f");
    expect(wire).toEqual([
      'storage {"v":1,"what":"measure"}',
      `{"v":1,"storage":${json(storage)}}`,
      'storage {"v":1,"what":"holds","artifact_id":"r","digest":"d"}',
      '{"v":1,"holds":true}',
      'storage {"v":1,"what":"packages","digest":"d"}',
      '{"v":1,"packages":"bGlzdA=="}',
      'storage {"v":1,"what":"waste","sweep":true,"remove":"f"}',
      '{"v":1,"orphans":[],"evictions":[]}',
    ]);
  });

  test("about runtime refs", async () => {
    const { a, wire } = refs();
    await a.find({ templateId: "t", sandboxId: "s" });
    await a.acquire({ node_id: "b", snapshot_id: "t", sandbox_id: "s" });
    await a.release("s", "why");
    await a.fence("t", ["b"], 2);
    await a.unfence("t", ["b"]);
    expect(wire).toEqual([
      'refs {"v":1,"what":"list","snapshot_id":"t","sandbox_id":"s"}',
      '{"v":1,"refs":[],"count":0}',
      'refs {"v":1,"what":"acquire","request":{"snapshot_id":"t","sandbox_id":"s"}}',
      `{"v":1,"refs":[${json(ref)}],"count":1}`,
      'refs {"v":1,"what":"release","sandbox_id":"s","reason":"why"}',
      '{"v":1,"count":1}',
      'refs {"v":1,"what":"fence","snapshot_id":"t","version":2}',
      '{"v":1,"refs":[],"count":0}',
      'refs {"v":1,"what":"unfence","snapshot_id":"t"}',
      '{"v":1}',
    ]);
  });

  test("about webhooks, whose request names no method", async () => {
    const { a, wire } = webhooks();
    await a([{ webhook_id: "w", url: "http://127.0.0.1/" } as never], 1);
    expect(wire).toEqual([
      'webhooks {"v":1,"ids":["w"],"failures":1}',
      '{"items":[{"pending":0,"failing":0,"dropped":0,"failures":[]}]}',
    ]);
  });
});

test.each([
  ["ask", jobs, "the question"],
  ["bundle", bundles, "a question about a bundle"],
  ["sandboxes", sandboxes, "a question about sandboxes"],
  ["compat", compat, "a question about compat"],
  ["audit", audit, "a question about the audit trail"],
  ["storage", disk, "a question about storage"],
  ["refs", refs, "a question about runtime refs"],
  ["webhooks", webhooks, "a question about webhooks"],
])("the protocol %s refuses unknown methods and other bytes", async (protocol, start, subject) => {
  const { send } = start();
  for (const body of ['{"v":1,"what":"new"}', '{"v":1,"what":"toString"}', '{"v":1}', "[", ""]) {
    await expect(send(protocol, Buffer.from(body))).rejects.toMatchObject({
      code: "wire_invalid",
      message: `${subject} does not fit its schema`,
    });
  }
});

test("a request may have unknown fields, but no other version", async () => {
  const { send } = compat();
  const adopt = (fields: object) =>
    send("compat", Buffer.from(json({ what: "adopt", template_id: "t", ...fields })));
  expect(text(await adopt({ v: 1, later: true }))).toBe('{"v":1,"updated":1}');
  await expect(adopt({ v: 2 })).rejects.toMatchObject({ code: "wire_invalid" });
});
