/** Collects what can be seen of a node: by its API, on its disk and in the process table. */
import { existsSync } from "node:fs";
import { readFile, readdir, readlink, stat } from "node:fs/promises";
import { join } from "node:path";
import type { ClusterState } from "../support/cluster.ts";
import { processesBelow, type Job, type TestDaemon } from "../support/daemon.ts";
import { brokenChunks } from "../support/leftovers.ts";
import { listLiveNames } from "../support/live-files.ts";
import { sparseManifest } from "../support/sparse.ts";

/** A template or a snapshot. */
export interface SeenTemplate {
  readonly template_id: string;
  readonly status: string;
  readonly labels?: Readonly<Record<string, string>>;
  readonly artifact_id?: string;
  /** On-demand templates only. */
  readonly copies?: number;
  readonly desired_nodes?: readonly string[];
  readonly replicas: readonly { node_id: string; status: string; phase: string }[];
}

interface SeenSandbox {
  readonly sandbox_id: string;
  readonly template_id: string;
  readonly snapshot_id?: string;
  readonly status: string;
  readonly pid?: number;
  readonly note?: string;
}

export interface Sight {
  readonly node: string;
  readonly isReady: boolean;
  readonly cluster: ClusterState;
  readonly templates: readonly SeenTemplate[];
  readonly tags: readonly { name: string; template_id: string }[];
  readonly jobs: readonly Job[];
  readonly artifacts: readonly { artifact_id: string; digest: string; status: string }[];
  readonly sandboxes: readonly SeenSandbox[];
  /** Paths in the data folder, down to one artifact, replica or sandbox. */
  readonly files: readonly string[];
  /** Digests, in hex, whose file has other content. */
  readonly damaged: readonly string[];
  /** Paths of the artifacts that the sandboxes' disks are based on. */
  readonly mounted: readonly string[];
  /** Processes that work in the data folder. */
  readonly pids: readonly number[];
  /** Targets of the daemon's open descriptors. */
  readonly descriptors: readonly string[];
}

const FOLDERS = ["templates", "snapshots", "sandboxes"].concat(
  ["sha256", "staging", "partial"].map((name) => `artifacts/${name}`),
);

async function list<T>(daemon: TestDaemon, path: string): Promise<T[]> {
  const items: T[] = [];
  for (let next = ""; ;) {
    const page = await daemon.get(`${path}?limit=100${next}`);
    items.push(...(page["items"] as T[]));
    const token = page["next_token"];
    if (typeof token !== "string" || token === "") return items;
    next = `&next_token=${encodeURIComponent(token)}`;
  }
}

async function listTemplates(daemon: TestDaemon): Promise<SeenTemplate[]> {
  const templates = await list<SeenTemplate>(daemon, "/v1/templates");
  const snapshots = await list<{ snapshot_id: string }>(daemon, "/v1/snapshots");
  const ids = new Set(templates.map((one) => one.template_id));
  for (const { snapshot_id } of snapshots) ids.add(snapshot_id);
  const views: unknown[] = [];
  for (const id of [...ids].sort()) views.push(await daemon.get(`/v1/templates/${id}`));
  return views as SeenTemplate[];
}

async function listFiles(daemon: TestDaemon): Promise<string[]> {
  const { dataDir } = daemon;
  const files = listLiveNames(join(dataDir, "work")).map((name) => `work/${name}`);
  for (const folder of FOLDERS) {
    files.push(...(await daemon.names(folder)).map((name) => `${folder}/${name}`));
  }
  return files;
}

async function listMounted(daemon: TestDaemon): Promise<string[]> {
  const records = (await daemon.names("sandboxes")).map((name) =>
    readFile(join(daemon.dataDir, "sandboxes", name, "sandbox.json"), "utf8").catch(() => ""),
  );
  return (await Promise.all(records)).join().match(/artifacts\/sha256\/\w+/g) ?? [];
}

/** Files that were whole, with their change time: hashing them again at each check is slow. */
const whole = new Set<string>();

async function findDamaged(daemon: TestDaemon): Promise<string[]> {
  const damaged: string[] = [];
  for (const hex of await daemon.names("artifacts/sha256")) {
    const chunks = join(daemon.dataDir, "artifacts/chunks");
    if (existsSync(join(chunks, "held", hex))) {
      if ((await brokenChunks(chunks, hex)).length > 0) damaged.push(hex);
      continue;
    }
    const path = join(daemon.dataDir, "artifacts/sha256", hex, "rootfs.ext4");
    const state = `${path} ${(await stat(path)).ctimeMs}`;
    if (whole.has(state) || (await sparseManifest(path)).digest.endsWith(hex)) whole.add(state);
    else damaged.push(hex);
  }
  return damaged;
}

/** @throws if the daemon does not respond, or something goes away while it is inspected */
export async function inspectNode(daemon: TestDaemon): Promise<Sight> {
  const cluster = (await daemon.get("/v1/cluster")) as ClusterState;
  const fds = `/proc/${daemon.pid}/fd`;
  const targets = (await readdir(fds)).map((fd) => readlink(join(fds, fd)).catch(() => "closed"));
  return {
    node: String(cluster["node_id"]),
    cluster,
    descriptors: await Promise.all(targets),
    isReady: (await daemon.request("GET", "/readyz")).status === 200,
    templates: await listTemplates(daemon),
    tags: await list(daemon, "/v1/tags"),
    jobs: await list(daemon, "/v1/jobs"),
    artifacts: await list(daemon, "/v1/artifacts"),
    sandboxes: await list(daemon, "/v1/sandboxes"),
    files: await listFiles(daemon),
    damaged: await findDamaged(daemon),
    mounted: await listMounted(daemon),
    pids: await processesBelow(daemon.dataDir),
  };
}
