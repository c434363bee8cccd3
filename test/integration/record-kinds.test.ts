/** Every kind of record: its way through a backup, and the stored form of the carried kinds. */
import { describe, expect, it } from "vitest";
import { readBackup } from "../../src/daemon/control/backups/read.ts";
import { restoreRecords } from "../../src/daemon/control/backups/restore-records.ts";
import { captureRecords, writeBackup } from "../../src/daemon/control/backups/write.ts";
import {
  AWAITS_RESTORE,
  CARRIED_KINDS,
  CLUSTER,
  EMPTY_OUTBOX,
  RECORD_KINDS,
  promoteTag,
  KIND_LEVELS,
  RECORD_LEVEL,
  type LogicalKind,
  type LogicalValues,
} from "../../src/domain/index.ts";
import { HEADER, emptyNode, wantsAll } from "../support/backup.ts";
import { artifactRecord, jobRecord } from "../support/catalog-services.ts";
import { networkRecord } from "../support/networks.ts";
import { secretRecord } from "../support/secrets.ts";
import { templateValue } from "../support/storage.ts";
import { createRecords, holdBackNewKinds } from "../../src/daemon/control/records/records.ts";
import { loneRegisters } from "../support/snapshot-node.ts";

interface Case<T> {
  /** By id. A kind that projects can own has a sample of the project `acme`. */
  readonly samples: Readonly<Record<string, T>>;
  /** The fields that a restore changes. */
  readonly changes?: Partial<T>;
  /** Why a restore leaves the kind out. */
  readonly leftOut?: string;
}

const at = "2026-01-02T03:04:05.000Z";
const made = { created_at: at, created_by: "socket" };
const project = "acme";
const acme = {
  ...made,
  name: project,
  max_sandboxes: 3,
  max_disk_iops: 100,
  network: { deny_out: ["192.0.2.0/24"] },
};
const token = { ...made, token_id: "1", name: "ci", role: "write", secret_sha256: "ab" } as const;
const ownedToken = { ...token, token_id: "2", project };
const settings = { url: "https://example.com", secret: "s", events: ["*"], attempts: 1 };
const webhook = { ...made, ...settings, webhook_id: "1", name: "ci", revision: 1 };
const ownedWebhook = { ...webhook, name: "acme/ci", project };
const e2bWebhook: LogicalValues["webhook"] = {
  ...webhook,
  name: "sdk",
  e2b: {
    name: "My hook",
    enabled: true,
    events: ["sandbox.lifecycle.created"],
    signatureSecret: "s",
  },
};
const event = {
  id: "evt_1",
  type: "template.ready",
  timestamp: at,
  sequence: 1,
  data: { project },
};
const outbox = {
  ...EMPTY_OUTBOX,
  version: 7,
  events: [{ ...event, to: ["1"], failed: {}, claims: {} }],
};
const owner = { node_id: "a", epoch: 1, stale: [] };
const folder = { id: "0123456789abcdef", owner: "node:a" };
const noConfig = {
  cluster_id: "",
  created_at: "",
  members: {},
  voters: { number: 1, nodes: ["-"], previous: [] },
  removed: {},
  tokens: {},
};
const template = (id: string) => ({
  ...templateValue(id),
  artifact_id: "rfs-1",
  distribution_scope: [],
});
const TAGS = ["web", "web:v1.0", "_a..b", "acme/web", `acme/${"n".repeat(64)}:${"v".repeat(96)}`];
const tag = (name: string) => promoteTag(undefined, "tpl-1", { name, id: "1", actor: "", at })!;

/** A new kind does not compile until it has a row here. */
const CASES: { readonly [K in LogicalKind]: Case<LogicalValues[K]> } = {
  template: {
    samples: {
      "tpl-1": { ...template("tpl-1"), shared: false },
      "tpl-2": { ...template("tpl-2"), project, display_name: "web" },
      "snap-1": { ...template("snap-1"), project, kind: "snapshot" },
    },
    changes: {
      status: "FAILED",
      desired_nodes: [],
      last_error: expect.stringMatching(`${AWAITS_RESTORE}|not in the backup`) as string,
    },
  },
  tag: { samples: Object.fromEntries(TAGS.map((name) => [name, tag(name)])) },
  job: {
    samples: {
      j1: jobRecord("j1", { template_id: "tpl-1" }),
      "op-2": jobRecord("op-2", { template_id: "tpl-2", project }),
    },
  },
  artifact: {
    samples: { "rfs-1": artifactRecord("rfs-1") },
    changes: {
      status: "FAILED",
      last_error: "restored from a backup without its file",
      built_on: undefined,
    },
  },
  network: {
    samples: { shop: networkRecord("shop"), "acme/shop": networkRecord("shop", { project }) },
  },
  secret: { samples: { key: secretRecord("KEY"), "acme/key": secretRecord("key", { project }) } },
  authority: {
    samples: {
      "acme/ca": { project, certificate: "PEM", encrypted: secretRecord("ca").encrypted },
    },
  },
  project: { samples: { acme: { project: acme }, deleted: {} } },
  token: { samples: { 1: token, 2: ownedToken } },
  webhook: { samples: { ci: webhook, "acme/ci": ownedWebhook, sdk: e2bWebhook } },
  outbox: { samples: { "tpl-2": outbox }, changes: { version: 0 } },
  cluster: {
    samples: { config: noConfig as never },
    leftOut: "the restored cluster must not pass for the original cluster",
  },
  session: {
    samples: { a: { node_id: "a", incarnation: 1, beat: 1, term_ms: 1, ended: false } },
    leftOut: "they end with the nodes that held them",
  },
  leader: {
    samples: {
      "tpl-1": {
        template_id: "tpl-1",
        node_id: "a",
        incarnation: 1,
        epoch: 1,
        released: false,
        since: at,
      },
    },
    leftOut: "they end with the nodes that held them",
  },
  resnapshot: {
    samples: { cluster: { turns: 1, done: 1, failed: 0 } },
    leftOut: "a restore makes new replicas",
  },
  owner: {
    samples: { "owner-volume-acme.data-1": owner },
    leftOut: "they name nodes and files that the backup lacks",
  },
  "bucket-folder": {
    samples: { "bucket-folder": folder },
    leftOut: "the original cluster may still write there",
  },
};
const KINDS = [...RECORD_KINDS, ...CARRIED_KINDS];
const listSamples = (kind: LogicalKind) =>
  Object.entries<LogicalValues[LogicalKind]>(CASES[kind].samples);

async function filledNode() {
  const node = await emptyNode();
  for (const kind of KINDS) {
    for (const [id, value] of listSamples(kind)) await node.records.update(kind, id, () => value);
  }
  return node;
}

async function backUp() {
  const records = captureRecords((await filledNode()).catalog);
  const open = () => Promise.reject(new Error("no files were requested"));
  return readBackup(
    writeBackup({ header: { ...HEADER, files: "none" }, records, open, isWanted: wantsAll }),
  );
}

describe("a backup", () => {
  it.each(KINDS)("restores the kind %s, unless it is left out on purpose", async (kind) => {
    const { changes, leftOut } = CASES[kind];
    const [backup, target] = [await backUp(), await emptyNode()];
    expect(backup.header.warnings).toEqual([]);
    await restoreRecords(target, backup.records, false);
    expect(listSamples(kind)).not.toEqual([]);
    for (const [id, value] of listSamples(kind)) {
      const expected = leftOut === undefined ? { ...value, ...changes } : undefined;
      expect(target.records.get(kind, id), id).toEqual(expected);
    }
  });

  it("names the folder in the bucket, from which a restore takes checkpoints", async () => {
    expect([...(await backUp()).records["bucket-folder"].values()]).toEqual([folder]);
  });
});

describe("carried records", () => {
  it("are stored as release 0.2.0 stores them, and no further kind is carried", async () => {
    const stored = [...(await filledNode()).catalog.list("cluster")];
    expect(Object.fromEntries(stored.map(({ id, value }) => [id, value]))).toEqual({
      config: noConfig,
      "project-acme": { ...noConfig, project: acme },
      "project-deleted": { ...noConfig, deleted_project: "deleted" },
      "token-1": { ...noConfig, created_at: at, access_token: token },
      "token-2": { ...noConfig, created_at: at, project_token: ownedToken },
      "webhook-ci": { ...noConfig, webhook },
      "webhook-acme/ci": { ...noConfig, project_webhook: ownedWebhook },
      "webhook-sdk": { ...noConfig, project_webhook: e2bWebhook },
      "outbox-tpl-2": { ...noConfig, outbox },
      "owner-volume-acme.data-1": { ...noConfig, owner },
      "bucket-folder": { ...noConfig, bucket_folder: folder },
    });
  });

  it.each(CARRIED_KINDS)("of the kind %s are listed without those of other kinds", async (kind) => {
    const { records } = await filledNode();
    expect(new Set(records.list(kind))).toEqual(new Set(Object.values(CASES[kind].samples)));
  });

  it.each([
    ["owner", "owner-x", "owner-x"],
    ["project", "x", "project-x"],
    ["webhook", "x", "webhook-x"],
  ] as const)(
    "of the kind %s are not changed while they are unreadable",
    async (kind, id, storedId) => {
      const { catalog, records } = await emptyNode();
      await catalog.merge([
        { owner: CLUSTER, kind: "cluster", id: storedId, version: 1, value: noConfig },
      ]);
      await expect(records.update(kind, id, () => null)).rejects.toThrow(`${kind} record ${id}`);
    },
  );
});

it("holds a new kind back until every member knows it", async () => {
  expect(Math.max(...Object.values(KIND_LEVELS))).toBeLessThanOrEqual(RECORD_LEVEL);
  const { catalog } = await emptyNode();
  const old = { node_id: "b", record_level: 3 };
  const nodes = { all: () => [{ node_id: "a", record_level: 4 }, old] };
  const registers = holdBackNewKinds(loneRegisters(catalog) as never, nodes, {
    ...KIND_LEVELS,
    tag: 4,
  });
  const records = createRecords(catalog, registers);
  const write = () => records.update("tag", "web", () => tag("web"));
  await expect(write()).rejects.toMatchObject({
    code: "upgrade_incomplete",
    meta: { nodes: ["b"] },
  });
  expect(await records.update("token", "1", () => token)).toEqual(token);
  old.record_level = 4;
  expect(await write()).toEqual(tag("web"));
});
