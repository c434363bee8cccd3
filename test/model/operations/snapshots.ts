/** Operations on snapshots of sandboxes. */
import type { SnapshotInfo } from "../../../src/domain/index.ts";
import type { Row } from "../../support/daemon.ts";
import type { Api } from "../client.ts";
import { awaitAgreement } from "../finding.ts";
import {
  copyGuestState,
  EMPTY,
  isRunning,
  isSourceInUse,
  NODES,
  removeSource,
  type Model,
  type Source,
} from "../model.ts";
import {
  changeNothing,
  chooseObject,
  isSdkRoute,
  onSandbox,
  onSource,
  sdkRoutes,
  toDialect,
  type Operation,
} from "../operation.ts";
import { refuseUnlessCopyable } from "./sandboxes.ts";
import { estimateDisk, needs } from "../space.ts";

const MAX_SNAPSHOTS = 4;

const isSnapshot = ({ kind }: Source): boolean => kind === "snapshot";
const listSnapshots = ({ sources }: Model): Source[] => Object.values(sources).filter(isSnapshot);

/** A snapshot that another operation has made fail stays listed until its user deletes it. */
const deleteFailed = (api: Api, name: string): Promise<void> =>
  awaitAgreement("failed snapshot", async () => {
    const listed = await api.list<SnapshotInfo>("/v1/snapshots");
    const left = listed.find(({ display_name }) => display_name === name);
    if (left?.status !== "FAILED") return left ? [JSON.stringify(left)] : [];
    await api.send("DELETE /v1/snapshots/{id}", { params: [left.snapshot_id] });
    return [];
  });

const takeSnapshot = onSandbox<Row & { operation?: Row }>({
  name: "snapshot",
  weight: 20,
  routes: [
    "POST /v1/sandboxes/{id}/snapshots",
    "POST /cube/snapshot",
    ...sdkRoutes("POST", "/sandboxes/{id}/snapshots"),
  ],
  accepts: (_sandbox, { model }) => listSnapshots(model).length < MAX_SNAPSHOTS,
  prefers: (sandbox) => isRunning(sandbox) && sandbox.volume === undefined,
  plan(origin, { route, dice, node, newKey: key }) {
    const { id } = origin;
    const isCube = toDialect(route) === "cube";
    const memory = dice.below(10) > 0 || isCube;
    const mode = isSdkRoute(route) ? { memory } : { mode: memory ? "full" : "filesystem" };
    const expiry = route.includes("/v1/") && { expire_after_s: 86_400 };
    return {
      detail: `to ${key}${memory ? "" : " without memory"}`,
      changes: [key],
      need: needs.copy(origin),
      async send(api, cluster) {
        const name = { [isSdkRoute(route) ? "name" : "display_name"]: key };
        const body = {
          ...name,
          ...expiry,
          ...(isCube ? { requestID: key, sandbox_id: id } : mode),
        };
        try {
          return await api.send(route, { params: [id], body });
        } catch (error) {
          await deleteFailed(cluster.api(node), key);
          throw error;
        }
      },
      refusals: (sandbox) => refuseUnlessCopyable(sandbox, route),
      apply(sandbox, model, { snapshot_id, snapshotID, operation }) {
        model.sources[key] = {
          ...copyGuestState(sandbox),
          ...(!memory && { memory: [EMPTY], isWithoutMemory: true }),
          key,
          id: String(snapshot_id ?? snapshotID ?? operation?.snapshot_id),
          project: sandbox.project,
          kind: "snapshot",
          origin: sandbox.key,
          isShared: false,
          isProtected: false,
          isOnDemand: false,
          nodes: [sandbox.node],
          copies: 1,
        };
      },
    };
  },
});

const rollBack = onSandbox({
  name: "roll back sandbox",
  weight: 25,
  routes: [
    "POST /v1/sandboxes/{id}/rollback",
    "POST /cube/sandbox/rollback",
    "POST /cube/sandbox/{id}/rollback",
    ...sdkRoutes("POST", "/sandboxes/{id}/rollback"),
  ],
  caller: "owner",
  prefers: (sandbox, model) =>
    isRunning(sandbox) && listSnapshots(model).some(({ origin }) => origin === sandbox.key),
  plan({ id, key, project, node }, { model, route, dice, newKey }) {
    const visible = listSnapshots(model).filter((one) => one.project === project);
    const snapshot = dice.pick(visible.filter(({ origin }) => origin === key)) ?? visible[0];
    if (snapshot === undefined) return undefined;
    const cube = toDialect(route) === "cube" && { requestID: newKey, sandbox_id: id };
    return {
      detail: `to ${snapshot.key}`,
      changes: [snapshot.key],
      need: needs.transfer(snapshot, [node]),
      body: isSdkRoute(route) ? { snapshotID: snapshot.id } : { snapshot_id: snapshot.id, ...cube },
      refusals: (sandbox, now) => [
        ...refuseUnlessCopyable(sandbox, route),
        !now.sources[snapshot.key] && "snapshot_not_found",
        snapshot.origin !== key && "snapshot_foreign",
      ],
      apply(sandbox) {
        const { memory, disk, largeFiles = sandbox.largeFiles && [] } = copyGuestState(snapshot);
        sandbox.freedMib = (sandbox.freedMib ?? 0) + estimateDisk(sandbox);
        Object.assign(sandbox, { memory, disk, largeFiles, source: snapshot.key });
      },
    };
  },
});

export const deleteSnapshot = onSource({
  name: "delete snapshot",
  weight: 12,
  routes: [
    "DELETE /v1/snapshots/{id}",
    "DELETE /cube/snapshot/{id}",
    ...sdkRoutes("DELETE", "/templates/{id}"),
  ],
  isRepeatable: true,
  accepts: isSnapshot,
  plan: () => ({
    refusals: (snapshot, model) => [
      snapshot.isProtected && "template_protected",
      isSourceInUse(model, snapshot) && "snapshot_in_use",
    ],
    apply: ({ key }, model) => removeSource(model, key),
  }),
});

const deliverSnapshot = onSource({
  name: "deliver snapshot",
  weight: 4,
  routes: ["POST /v1/snapshots/{id}/nodes"],
  accepts: isSnapshot,
  plan(snapshot, { dice }) {
    const node = dice.pick(NODES);
    return {
      body: { nodes: [node] },
      need: needs.transfer(snapshot, [node]),
      outlasts: "snapshot_not_delivered",
      apply: ({ nodes }) => nodes.push(node),
    };
  },
});

const copySnapshot = onSource({
  name: "keep snapshot copies",
  weight: 3,
  routes: ["PUT /v1/snapshots/{id}/copies"],
  accepts: isSnapshot,
  plan: (copied) => ({
    body: { copies: 2 },
    need: needs.transfer(copied, NODES),
    outlasts: "snapshot_not_delivered",
    apply: (snapshot) => (snapshot.copies = 2),
  }),
});

/** No sequence lasts as long as the expiry, so a renewal must change nothing that the model has. */
const renewSnapshot = onSource({
  name: "renew snapshot",
  weight: 2,
  routes: ["POST /v1/snapshots/{id}/renew"],
  accepts: isSnapshot,
  plan: () => ({ apply: changeNothing }),
});

const holdByExternalRef: Operation = {
  name: "hold a snapshot from another runtime",
  weight: 3,
  routes: ["DELETE /v1/runtime-refs", "PUT /v1/nodes/self/runtime-refs"],
  alsoSends: ["POST /v1/runtime-refs"],
  plan(context) {
    const { model, route, newKey: sandbox_id } = context;
    const snapshot = chooseObject(context, listSnapshots(model));
    const [node] = snapshot?.nodes ?? [];
    if (snapshot === undefined || node === undefined) return undefined;
    return {
      subject: snapshot.key,
      async run(runner) {
        const api = runner.cluster.api(node);
        await api.send("POST /v1/runtime-refs", { body: { snapshot_id: snapshot.id, sandbox_id } });
        snapshot.hasExternalRef = true;
        await runner.perform(deleteSnapshot, snapshot.key);
        const isReport = route.startsWith("PUT");
        await api.send(route, isReport ? { body: { observed: [] } } : { query: { sandbox_id } });
        runner.model.sources[snapshot.key]!.hasExternalRef = false;
      },
    };
  },
};

export const SNAPSHOT_OPERATIONS = [
  takeSnapshot,
  rollBack,
  deleteSnapshot,
  deliverSnapshot,
  copySnapshot,
  renewSnapshot,
  holdByExternalRef,
];
