/** What happens to one node: a killed daemon, a reboot, maintenance, and the loss of its disk. */
import type {
  LossReport,
  NodeContents,
  SandboxInfo,
  VolumeInfo,
} from "../../../src/domain/index.ts";
import { waitFor } from "../../support/daemon.ts";
import { shutDown } from "../../support/host.ts";
import { expectRefusal, RequestError } from "../client.ts";
import { awaitAgreement, Finding } from "../finding.ts";
import {
  EMPTY,
  fallsAsleep,
  findVolumeUser,
  isRunning,
  isSharing,
  listNeeding,
  NODES,
  remove,
  SHARED_VOLUME,
  type Sandbox,
  type Volume,
} from "../model.ts";
import type { Operation, Runner } from "../operation.ts";
import { cutPower, exportAcrossPowerCut } from "../power-cuts.ts";
import { findLimit, needs } from "../space.ts";
import { backUp, restore } from "./backups.ts";
import {
  awaitRestarts,
  awaitSandbox,
  awaitSleep,
  deleteSandbox,
  pauseSandbox,
  resumeSandbox,
} from "./sandboxes.ts";
import { toHash } from "./uploads.ts";
import { copyVolume } from "./volumes.ts";

const MAX_DRAIN_MS = 240_000;
const DRAIN = "POST /v1/nodes/{id}/drain";
const REMOVE = "DELETE /v1/nodes/{id}";
const ACKNOWLEDGE = "DELETE /v1/cluster/losses";
const LEAVE = "POST /v1/cluster/leave";
const CONNECT = "POST /v1/cluster/connect";
const JOIN = "POST /v1/cluster/join";
const CREATE_TOKEN = "POST /v1/cluster/join-tokens";
const REVOKE_TOKEN = "DELETE /v1/cluster/join-tokens/{id}";
const RECOVER_SANDBOX = "POST /v1/sandboxes/{id}/recover";
const RECOVER_VOLUME = "POST /v1/volumes/{name}/recover";

/** @param member another node, which gets the requests about `node` */
type Work = (runner: Runner, node: string, member: string) => Promise<void>;

const define = (name: string, weight: number, alsoSends: string[], work: Work): Operation => ({
  name,
  weight,
  routes: [],
  alsoSends,
  plan({ model, dice, node }) {
    const member = dice.pick(NODES.filter((other) => other !== node))!;
    const saves = listOn(model.sandboxes, node).map((one) => needs.save(one, model));
    return { need: needs.all(saves), run: (runner) => work(runner, node, member) };
  },
});

const listOn = <Item extends Sandbox | Volume>(table: Record<string, Item>, node: string) =>
  Object.values(table).filter((object) => object.node === node);

async function awaitSleepers(runner: Runner, node: string): Promise<void> {
  for (const sandbox of listOn(runner.model.sandboxes, node).filter(fallsAsleep)) {
    await awaitSleep(runner, node, sandbox);
  }
}

const exportAndCutPower: Work = async (runner, node) => {
  const source = Object.values(runner.model.sources).findLast(({ needsSize }) => !needsSize);
  if (source !== undefined && !runner.isShort(needs.template(undefined, source)))
    await exportAcrossPowerCut(runner.cluster, node, source);
  await cutPower(runner, [node]);
};

/** Without space or quota for its memory, a sandbox keeps only its disk, and says so. */
const reboot: Work = async (runner, node) => {
  const { cluster, model } = runner;
  const api = cluster.api(node);
  const running = listOn(model.sandboxes, node).filter(isRunning);
  const saves = needs.all(running.map((one) => needs.save(one, model)));
  await shutDown(cluster.daemon(node));
  await cluster.restart(node);
  for (const sandbox of running) {
    if (!runner.isShort({ ...saves, nodes: [node], project: sandbox.project })) continue;
    if (sandbox.restarts) {
      sandbox.memory = [...sandbox.memory, EMPTY];
      continue;
    }
    await awaitSandbox(api, sandbox, "reboot", (one) => one.shutdown_pause === undefined);
    const listed = await api.get<SandboxInfo>("/v1/sandboxes/{id}", sandbox.id);
    const limit = findLimit(listed.restart_error ?? "");
    if (limit === undefined) continue;
    Object.assign(sandbox, { status: "PAUSED", memory: [EMPTY], isWithoutMemory: true });
    cluster.limits.counts[limit].refusals++;
  }
  await awaitRestarts(runner, node);
};

/** Waits until the node's sandboxes and volumes are on other nodes, which the cluster chooses. */
const followObjects: Work = ({ cluster, model }, node, member) =>
  awaitAgreement("objects stay on their node", async () => {
    const api = cluster.api(member);
    for (const sandbox of listOn(model.sandboxes, node)) {
      sandbox.node = (await api.get<SandboxInfo>("/v1/sandboxes/{id}", sandbox.id)).node_id;
    }
    for (const volume of listOn(model.volumes, node)) {
      volume.node = (await api.get<VolumeInfo>("/v1/volumes/{name}", volume.id)).node_id;
    }
    return [...listOn(model.sandboxes, node), ...listOn(model.volumes, node)].map(({ id }) => id);
  });

/**
 * Others may use the volume of a stopped or served sandbox. The model does not say which version of
 * the volume a recovery brings back, nor what becomes of the sandboxes that share a lost volume.
 */
async function deleteWithoutDisks(runner: Runner, node: string): Promise<void> {
  const losesShared = runner.model.volumes[SHARED_VOLUME]?.node === node;
  for (const sandbox of Object.values(runner.model.sandboxes)) {
    const lacksDisk =
      sandbox.volume !== undefined && (sandbox.status === "STOPPED" || sandbox.isServed);
    if (lacksDisk && (sandbox.node === node || (losesShared && isSharing(sandbox))))
      await runner.perform(deleteSandbox, sandbox.key);
  }
}

const emptyNode: Work = async (runner, node, member) => {
  const { model } = runner;
  const needing = Object.keys(model.volumes)
    .flatMap((key) => listNeeding(model, key))
    .filter((sandbox) => sandbox.node === node);
  const api = runner.cluster.api(member);
  const need = needs.all([
    ...listOn(model.sandboxes, node).map((one) => needs.transfer(one, NODES)),
    ...listOn(model.volumes, node).map((one) => needs.volume(one, { nodes: NODES })),
    ...Object.values(model.sources).flatMap((one) =>
      one.kind === "snapshot" ? needs.transfer(one, NODES) : [],
    ),
  ]);
  await runner.withRoom(need, async () => {
    await api.send(DRAIN, { params: [node], body: { move: true } });
    const read = async () =>
      (await api.get<NodeContents>("/v1/nodes/{id}/contents", node)).evacuation;
    await waitFor("the drain", async () => (await read())?.is_active === false, MAX_DRAIN_MS);
    const [failed] = (await read())?.failed ?? [];
    if (failed !== undefined) throw new RequestError(DRAIN, failed.code, failed.reason);
  });
  await followObjects(runner, node, member);
  const apart = needing.find((one) => one.node !== model.volumes[one.volume ?? ""]?.node);
  if (apart) throw new Finding("drain", `${apart.key} is not on the node of ${apart.volume}`);
};

function forgetReplicas({ model }: Runner, node: string): void {
  for (const source of Object.values(model.sources)) {
    if (source.kind === "snapshot") source.nodes = source.nodes.filter((one) => one !== node);
  }
}

/** Builds copy uploads between nodes, so only the list says which uploads a node takes along. */
async function forgetUploads({ cluster, model }: Runner, node: string): Promise<void> {
  const listed = await cluster.api(node).list<{ sha256: string; nodes: string[] }>("/v1/uploads");
  for (const upload of Object.values(model.uploads)) {
    const { nodes } = listed.find(({ sha256 }) => sha256 === toHash(upload)) ?? {};
    if (nodes?.join() === node) remove(model.uploads, upload.key);
  }
}

const drain: Work = async (runner, node, member) => {
  await emptyNode(runner, node, member);
  await runner.cluster.api(member).send(DRAIN, { params: [node], body: { drained: false } });
  await runner.cluster.awaitMembers();
};

const leaveAndJoin: Work = async (runner, node, member) => {
  const { cluster } = runner;
  await emptyNode(runner, node, member);
  await cluster.limits.makeRoom();
  await cluster.api(node).send(LEAVE);
  forgetReplicas(runner, node);
  await awaitAgreement("leave", async () =>
    (await cluster.api(node).get("/v1/cluster"))["clustered"] ? [`${node} is a member`] : [],
  );
  await cluster.join(node, member, { discard: true, accept_data_loss: true });
  await cluster.awaitMembers();
};

/** Gives everything that is to survive the node a copy whose content the model knows. */
async function prepareLoss(runner: Runner, node: string): Promise<void> {
  await deleteWithoutDisks(runner, node);
  for (const { key, copies } of listOn(runner.model.volumes, node)) {
    if (copies > 1) await runner.perform(copyVolume, key);
  }
  await awaitSleepers(runner, node);
  for (const sandbox of listOn(runner.model.sandboxes, node).filter((one) => one.isDurable)) {
    if (isRunning(sandbox) && !fallsAsleep(sandbox)) {
      await runner.perform(pauseSandbox, sandbox.key);
      await runner.perform(resumeSandbox, sandbox.key);
    } else {
      const isCopied = ({ checkpoint }: SandboxInfo) =>
        checkpoint?.is_current === true && checkpoint.holders.some((holder) => holder !== node);
      await awaitSandbox(runner.cluster.api(node), sandbox, "checkpoint", isCopied);
    }
  }
}

/** Follows docs/operate/recovery.md and docs/operate/copies.md. */
const loseDisk: Work = async (runner, node, member) => {
  await runner.cluster.limits.makeRoom();
  await prepareLoss(runner, node);
  await forgetUploads(runner, node);
  await backUp(runner, member);
  const { cluster, model } = runner;
  const api = cluster.api(member);
  await cluster.loseDisk(node);
  await cluster.awaitMembers(NODES.filter((other) => other !== node));
  const body = { accept_data_loss: true };
  const lost = listOn(model.sandboxes, node).filter((one) => !one.isDurable);
  for (const sandbox of listOn(model.sandboxes, node)) {
    if (!sandbox.isDurable) remove(model.sandboxes, sandbox.key);
    else {
      await api.send(RECOVER_SANDBOX, { params: [sandbox.id], body });
      if (isRunning(sandbox) && !fallsAsleep(sandbox)) sandbox.status = "PAUSED";
    }
  }
  for (const { key, id, copies } of listOn(model.volumes, node)) {
    if (findVolumeUser(model, key)) continue;
    if (copies > 1) await api.send(RECOVER_VOLUME, { params: [id], body });
    else remove(model.volumes, key);
  }
  await followObjects(runner, node, member);
  await api.send(REMOVE, { params: [node], query: { accept_data_loss: "true" } });
  const reports = (await api.send(ACKNOWLEDGE))["items"] as LossReport[];
  const reported = reports.flatMap(({ items }) => items.map(({ id }) => id));
  const missed = lost.find(({ id }) => !reported.includes(id));
  if (missed) throw new Finding("loss", `${missed.key} was lost, and is not reported`);
  forgetReplicas(runner, node);
  await cluster.daemon(node).start();
  const { token_id, token } = await api.send(CREATE_TOKEN, { body: {} });
  await api.send(REVOKE_TOKEN, { params: [String(token_id)] });
  await expectRefusal(cluster.api(node).send(JOIN, { body: { token } }), "join_token_revoked");
  await cluster.join(node, member);
  await cluster.awaitMembers();
  await restore(runner, member);
};

export const NODE_OPERATIONS = [
  define("kill the daemon", 4, [], async ({ cluster }, node) => {
    await cluster.daemon(node).kill();
    await cluster.restart(node);
  }),
  define("restart the daemon", 2, [CONNECT], async ({ cluster }, node, member) => {
    const { code } = await cluster.daemon(node).stop();
    if (code !== 0) throw new Finding("shutdown", `the daemon of ${node} ended with ${code}`);
    await cluster.restart(node);
    const { addresses } = await cluster.api(node).get<{ addresses: string[] }>("/v1/cluster");
    await cluster.api(member).send(CONNECT, { body: { address: addresses[0] } });
  }),
  define("cut the power", 4, [], exportAndCutPower),
  define("reboot", 4, [], reboot),
  define("drain", 2, [DRAIN], drain),
  define("leave and join", 1, [LEAVE], leaveAndJoin),
  define(
    "lose the disk",
    3,
    [RECOVER_SANDBOX, RECOVER_VOLUME, REMOVE, ACKNOWLEDGE, CREATE_TOKEN, REVOKE_TOKEN, JOIN],
    loseDisk,
  ),
];
