/** Backups, and their restore into the same cluster or into a new one. */
import { cpSync, existsSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { awaitAgreement, Finding } from "../finding.ts";
import { NODES } from "../model.ts";
import type { Operation, Runner } from "../operation.ts";
import { needs } from "../space.ts";

const BACKUP = "POST /v1/backup";
/** The model has no earlier states of sandboxes, which this format leaves out. */
const headers = { "x-backup-format": "3", "x-backup-accept-missing": "all" };
const RESTORE = "POST /v1/restore";

/** The keys of secrets are in no backup, so the operator keeps their files beside it. */
function copySecretKeys(fromDir: string, toDir: string): void {
  const from = join(fromDir, "secret-keys");
  if (existsSync(from)) cpSync(from, join(toDir, "secret-keys"), { recursive: true, force: false });
}

export async function backUp(runner: Runner, node: string): Promise<void> {
  const { cluster, model } = runner;
  // Each disk is written to one temporary file.
  const need = needs.all(Object.values(model.sources).map((one) => needs.template(undefined, one)));
  const bytes = await runner.withRoom(need, () =>
    cluster
      .api(node)
      .download(BACKUP, { query: { files: "irreplaceable", volumes: "false" }, headers }),
  );
  await writeFile(join(cluster.dir, "backup"), bytes);
  for (const { dataDir } of cluster.daemons.values()) copySecretKeys(dataDir, cluster.dir);
  const { sources, tags, webhooks, networks, secrets } = model;
  model.backup = structuredClone({ sources, tags, webhooks, networks, secrets });
}

/** Adds what the latest backup has and the cluster lacks. Snapshots go to the restoring node. */
export async function restore(
  { cluster, model }: Runner,
  node: string,
  given?: Buffer,
): Promise<void> {
  await cluster.limits.makeRoom();
  const api = cluster.api(node);
  const body = given ?? (await readFile(join(cluster.dir, "backup")));
  copySecretKeys(cluster.dir, cluster.daemon(node).dataDir);
  cluster.limits.disks.get(node)!.sync();
  await api.send(RESTORE, { query: { merge: "true" }, body, type: "application/x-tar" });
  const readProgress = () => api.get<{ waiting: number; failed: unknown[] }>("/v1/restore");
  // Each template may take the time of a boot.
  for (let { waiting } = await readProgress(); waiting > 0; waiting--) {
    await awaitAgreement("restore", async () =>
      (await readProgress()).waiting < waiting ? [] : [`${waiting} templates are waiting`],
    );
  }
  const { failed } = await readProgress();
  if (failed.length > 0) throw new Finding("restore", JSON.stringify(failed));
  const { sources, tags, webhooks, networks, secrets } = structuredClone(model.backup!);
  for (const source of Object.values(sources)) {
    if (source.kind === "snapshot") source.nodes = [node];
  }
  model.sources = { ...sources, ...model.sources };
  model.networks = [...new Set([...networks, ...model.networks])];
  model.secrets = { ...secrets, ...model.secrets };
  model.tags = { ...tags, ...model.tags };
  model.webhooks = { ...webhooks, ...model.webhooks };
}

export const BACKUP_OPERATIONS: Operation[] = [
  {
    name: "back up",
    weight: 3,
    routes: [BACKUP],
    plan: ({ node }) => ({ run: (runner) => backUp(runner, node) }),
  },
  {
    name: "restore",
    weight: 3,
    routes: [RESTORE],
    plan: ({ model, node }) => model.backup && { run: (runner) => restore(runner, node) },
  },
  {
    name: "lose all disks",
    weight: 1,
    routes: [RESTORE],
    plan: ({ node }) => ({
      async run(runner) {
        const { cluster, model } = runner;
        await cluster.limits.makeRoom();
        await backUp(runner, node);
        // Later restores use the backup without volumes.
        const query = { files: "irreplaceable", volumes: "true" };
        const withVolumes = Buffer.from(
          await cluster.api(node).download(BACKUP, { query, headers }),
        );
        await Promise.all(NODES.map((lost) => cluster.loseDisk(lost)));
        Object.assign(model, { sandboxes: {}, uploads: {}, sources: {} });
        for (const volume of Object.values(model.volumes)) volume.node = node;
        await cluster.form();
        await restore(runner, node, withVolumes);
      },
    }),
  },
];
