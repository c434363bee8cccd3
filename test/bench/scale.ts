/**
 * Fills the catalog of a stopped daemon as in a busy fleet. Copies the one template that the daemon
 * has made, with as many jobs as are kept, a replica on every node, and sandbox refs on this node.
 * Records are written through the quorum's registers (this node is the only voter), facts and rows
 * through the catalog, and refs straight into LevelDB. Each replica of this node gets its files.
 * Run by scripts/bench/scale.mjs; prints one line of JSON.
 */
import { createHash } from "node:crypto";
import { cpSync } from "node:fs";
import { join } from "node:path";
import { generateKeyPair } from "@libp2p/crypto/keys";
import { peerIdFromPrivateKey } from "@libp2p/peer-id";
import { Level } from "level";
import { realClock } from "../../src/system/clock.ts";
import { realRandom } from "../../src/system/random.ts";
import {
  CONFIG_ID,
  LIMITS,
  type ArtifactRecord,
  type DriverSnapshot,
  type Entry,
  type Holding,
  type JobRecord,
  type LocalWrite,
  type Log,
  type NodeFact,
  type ReplicaStatus,
  type RuntimeRef,
  type TemplateRecord,
} from "../../src/domain/index.ts";
import { createMembers } from "../../src/gossip/members/members.ts";
import { createRegisters } from "../../src/gossip/registers/registers.ts";
import { createTransportSwitch } from "../../src/gossip/switch.ts";
import { LEVEL_FILES } from "../../src/storage/database.ts";
import { openCatalog } from "../../src/storage/index.ts";
import { localOperation } from "../../src/storage/tables.ts";

const [dataDir = "", ...numbers] = process.argv.slice(2);
const [templates = 1_000, nodes = 10, refs = 100_000] = numbers.map(Number);
/** Writes at once. More would exceed the time limit of the registers on a busy machine. */
const BATCH = 100;

const quiet = (): undefined => undefined;
const log: Log = { debug: quiet, info: quiet, warn: quiet, error: quiet, child: () => log };
const catalog = await openCatalog({ dir: join(dataDir, "catalog"), log, clock: realClock });

function only<K extends "template" | "job" | "replica" | "node" | "artifact">(kind: K) {
  const [entry] = catalog.list(kind);
  if (entry?.value === undefined) throw new Error(`the daemon has no ${kind}`);
  return entry;
}
const template = only("template").value as TemplateRecord;
const job = only("job").value as JobRecord;
const replica = only("replica").value as ReplicaStatus;
const node = only("node").value as NodeFact;
const self = node.node_id;
const snapshot = (await catalog
  .table("driver-snapshot")
  .get(template.template_id)) as DriverSnapshot;
const [held] = catalog.list("holding");
const holding = held?.value as Holding;

const others = Array.from({ length: nodes - 1 }, (_, index) => `scale-${index + 1}`);
const all = [self, ...others].sort();
const toId = (index: number): string => `tpl-${String(index).padStart(24, "0")}`;
const timestampAt = (index: number): string =>
  new Date(Date.parse(template.created_at) - index * 1_000).toISOString();
const rename = <T>(value: T, id: string): T =>
  JSON.parse(JSON.stringify(value).replaceAll(template.template_id, id)) as T;

/** The replica fact that each node writes about a template. */
const replicaOn = (owner: string, id: string): Entry => ({
  owner,
  kind: "replica",
  id,
  version: Date.now(),
  value: { ...replica, node_id: owner, last_job_id: `job-${id}` },
});

async function inBatches<T>(items: readonly T[], work: (some: readonly T[]) => Promise<unknown>) {
  for (let at = 0; at < items.length; at += BATCH) await work(items.slice(at, at + BATCH));
}

const members = createMembers(catalog, self);
const transport = createTransportSwitch();
const deps = { transport, members, catalog, clock: realClock, random: realRandom, log };
const registers = createRegisters({ ...deps, liveness: { isUp: () => true } });
await registers.start();
const added = await Promise.all(
  others.map(async (node_id) => {
    const peer_id = peerIdFromPrivateKey(await generateKeyPair("Ed25519")).toString();
    // They have no address, so these nodes count as down. Only their entries are
    // measured.
    const addresses: string[] = [];
    const joined_at = template.created_at;
    // Drained nodes are not made voters, which would cost this one its quorum.
    return [node_id, { node_id, peer_id, addresses, joined_at, drained: true }] as const;
  }),
);
await registers.update("cluster", CONFIG_ID, (config) =>
  config === undefined
    ? undefined
    : { ...config, members: { ...config.members, ...Object.fromEntries(added) } },
);
await catalog.merge(
  others.flatMap((owner): Entry[] => [
    { owner, kind: "node", id: owner, version: Date.now(), value: { ...node, node_id: owner } },
    { owner, kind: "holding", id: holding.artifact_id, version: Date.now(), value: holding },
  ]),
);

// The first template is the one that the daemon has made.
const ids = [template.template_id];
for (let index = 1; index < templates; index++) ids.push(toId(index));
await registers.update("template", template.template_id, (current) =>
  current === undefined ? undefined : { ...current, desired_nodes: all },
);
await inBatches(ids.slice(1), (some) =>
  Promise.all(
    some.flatMap((id) => {
      const at = timestampAt(Number(id.slice(4)));
      const times = { created_at: at, updated_at: at, job_id: `job-${id}` };
      // Half have no name, so that retention takes them for versions of one image.
      const name = Number(id.slice(4)) % 2 === 0 ? {} : { display_name: `service-${id.slice(-4)}` };
      const named = { ...name, desired_nodes: all };
      const labels = { team: `team-${Number(id.slice(-4)) % 50}` };
      const hasJob = Number(id.slice(4)) < LIMITS.endedJobsKept.each;
      return [
        registers.update("template", id, () => ({
          ...rename(template, id),
          // A new member of another name only fetches the catalog.
          ...times,
          ...named,
          labels,
          distribution_scope: [...all, "in-scope"],
        })),
        ...(hasJob
          ? [registers.update("job", `job-${id}`, () => ({ ...rename(job, id), ...times }))]
          : []),
      ];
    }),
  ),
);
await inBatches(
  ids.flatMap((id) => all.map((owner) => [owner, id] as const)),
  async (some) => {
    const rows: LocalWrite[] = [];
    const entries: Entry[] = [];
    for (const [owner, id] of some) {
      if (id === template.template_id && owner === self) continue;
      entries.push(replicaOn(owner, id));
      if (owner !== self) continue;
      const dir = join(dataDir, "templates", `${id}.g${replica.generation ?? 1}`);
      cpSync(snapshot.dir, dir, { recursive: true });
      rows.push({ table: "driver-snapshot", key: id, value: { ...rename(snapshot, id), dir } });
    }
    await catalog.merge(entries, { local: rows });
  },
);
// Artifacts of deleted templates, which another node keeps during their grace period.
const artifact = only("artifact").value as ArtifactRecord;
await inBatches(ids.slice(0, templates / 10), (some) =>
  Promise.all(
    some.map(async (name) => {
      const hex = createHash("sha256").update(name).digest("hex");
      const own = { artifact_id: `rfs-${hex.slice(0, 24)}`, digest: `sha256:${hex}` };
      const [id, value] = [own.artifact_id, { ...holding, ...own }];
      await registers.update("artifact", id, () => ({
        ...artifact,
        ...own,
        unreferenced_at: template.created_at,
      }));
      await catalog.merge([{ owner: "scale-1", kind: "holding", id, version: 1, value }]);
    }),
  ),
);
const toSandboxId = (ref: number): string => `sb-${String(ref).padStart(24, "0")}`;
await inBatches([...ids.entries()], (some) =>
  catalog.merge(
    some.map(([index, id]): Entry => {
      const sandboxes = [0, 1, 2, 3, 4].map((round) => toSandboxId(round * templates + index + 1));
      const value = {
        template_id: id,
        count: refs / templates,
        sandboxes,
        last_used_at: template.created_at,
      };
      return { owner: self, kind: "refs", id, version: Date.now(), value };
    }),
  ),
);
await registers.stop();
const replicas = [...catalog.list("replica")].length;
await catalog.close();

// A chained batch without the catalog's compactions is much faster.
const level = new Level(join(dataDir, "catalog"), LEVEL_FILES);
await level.open();
await inBatches(
  Array.from({ length: refs }, (_, index) => index + 1),
  (some) => {
    const batch = level.batch();
    for (const id of some) {
      const value: RuntimeRef = {
        id,
        snapshot_id: ids[(id - 1) % templates] ?? template.template_id,
        sandbox_id: toSandboxId(id),
        node_id: self,
        node_ip: node.node_ip,
        binding_type: "memory_backing",
        sandbox_gen: 1,
        status: "ACTIVE",
        attached_at: template.created_at,
        last_seen_at: template.created_at,
        last_error: "",
        source: "runtime",
      };
      const row = localOperation({
        table: "runtime-ref",
        key: String(id).padStart(16, "0"),
        value,
      });
      if (row.type === "put") batch.put(row.key, row.value);
    }
    return batch.write();
  },
);
await level.close();
console.log(JSON.stringify({ templates, replicas, refs }));
process.exit(0);
