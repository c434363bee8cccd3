/** Operations on private networks, and the routes of a client's folders. */
import type { NetworkRecord } from "../../../src/domain/index.ts";
import { fuseRequest } from "../../support/fuse-requests.ts";
import { type Api, expectRefusal, isRequestError } from "../client.ts";
import { checkContainer } from "../containers.ts";
import { Finding, awaitAgreement } from "../finding.ts";
import { checkContents } from "../guests.ts";
import {
  type Model,
  OWNERS,
  type Sandbox,
  exceedsQuota,
  isRunning,
  sumMemoryMib,
} from "../model.ts";
import { NETWORK, awaitPing, listMembers, toAlias } from "../networks.ts";
import { type Operation, changeNothing, onSandbox } from "../operation.ts";
import { needs } from "../space.ts";

const CREATE = "POST /v1/networks";
const DELETE = "DELETE /v1/networks/{name}";
const JOIN = "PUT /v1/sandboxes/{id}/networks/{network}";
const params = [NETWORK];
const type = "application/octet-stream";

type Work = (api: Api, model: Model, project: string, route: string) => Promise<void>;

/** The subject is the network's owner. */
const onNetwork = (
  name: string,
  weight: number,
  route: string,
  work: Work,
  accepts?: (members: Sandbox[], model: Model, project: string) => boolean,
): Operation => ({
  name,
  weight,
  routes: [route],
  plan({ model, dice, node, subject }) {
    const owners = model.networks.filter(
      (one) => accepts?.(listMembers(model, one), model, one) ?? true,
    );
    const project =
      subject === undefined ? dice.pick(owners) : owners.find((one) => one === subject);
    if (project === undefined) return undefined;
    const need = needs.all(listMembers(model, project).map((one) => needs.save(one, model)));
    return {
      subject: project,
      need,
      run: (runner) =>
        runner.withRoom(need, () =>
          work(runner.cluster.api(node, project), runner.model, project, route),
        ),
    };
  },
});

const connectAll: Operation = {
  name: "connect the sandboxes of",
  weight: 25,
  routes: [JOIN],
  alsoSends: [CREATE],
  plan({ model: before, dice, node }) {
    const project = dice.pick(Object.values(before.sandboxes))?.project ?? dice.pick(OWNERS);
    return {
      detail: project,
      async run({ cluster, model }) {
        const api = cluster.api(node, project);
        const created = api.send(CREATE, { body: { name: NETWORK } });
        if (model.networks.includes(project))
          await expectRefusal(created, "network_already_exists");
        else await created.then(() => model.networks.push(project));
        await Promise.all(
          Object.values(model.sandboxes)
            .filter((one) => one.project === project)
            .map(async (one) => {
              const { members } = await api.send<NetworkRecord>(JOIN, {
                params: [one.id, NETWORK],
                body: { aliases: [toAlias(one.key)] },
              });
              one.address ??= members[0]!.address;
            }),
        );
      },
    };
  },
};

const leave = onSandbox({
  name: "leave the network",
  weight: 3,
  routes: ["DELETE /v1/sandboxes/{id}/networks/{network}"],
  isRepeatable: true,
  accepts: ({ address }) => address !== undefined,
  plan: ({ id }) => ({ params: [id, NETWORK], apply: (sandbox) => delete sandbox.address }),
});

export const deleteNetwork = onNetwork("delete network", 2, DELETE, async (api, model, project) => {
  if (listMembers(model, project).length > 0)
    return expectRefusal(api.send(DELETE, { params }), "network_in_use");
  // A lost member stays until all nodes have responded that they lack it.
  await awaitAgreement("network stays in use", () =>
    api.send(DELETE, { params }).then(
      () => [],
      (error: unknown) => {
        if (isRequestError(error, "network_in_use")) return [error.message];
        throw error;
      },
    ),
  );
  model.networks = model.networks.filter((one) => one !== project);
});

const changeAll =
  (status: "PAUSED" | "RUNNING"): Work =>
  async (api, model, project, route) => {
    await api.send(route, { params });
    for (const one of listMembers(model, project))
      if (one.status !== "STOPPED") one.status = status;
  };

const fitsQuota = (more: Sandbox[], model: Model, project: string): boolean =>
  more.length > 0 && !exceedsQuota(model, project, sumMemoryMib(more), more.length);

/** Checks the copies, and deletes them again. */
const fork: Work = async (api, model, project, route) => {
  const originals = listMembers(model, project).filter(({ status }) => status !== "STOPPED");
  const forked = api.send<{ items: [NetworkRecord] }>(route, { params, body: {} });
  if (originals.some(({ volume }) => volume !== undefined))
    return expectRefusal(forked, "sandbox_has_volumes");
  const [{ name, members }] = (await forked).items;
  for (const original of originals) {
    const copy = members.find(({ address }) => address === original.address);
    if (copy === undefined) throw new Finding("fork", `${name} lacks ${original.key}`);
    await checkContents(api, { ...original, id: copy.sandbox_id }, model);
    await checkContainer(api, { ...original, id: copy.sandbox_id }, false);
    await awaitPing(api, copy.sandbox_id, originals[0]!);
  }
  for (const { sandbox_id } of members)
    await api.send("DELETE /v1/sandboxes/{id}", { params: [sandbox_id] });
  await api.send(DELETE, { params: [name] });
};

const serveVolume = onSandbox({
  name: "serve the volume of",
  weight: 2,
  routes: ["POST /v1/sandboxes/{id}/volume-server"],
  isExclusive: true,
  accepts: (sandbox) => isRunning(sandbox) && sandbox.volume !== undefined && !sandbox.isServed,
  plan: ({ id, volume }, { model, route }) => ({
    async send(api) {
      const response = await api.download(route, {
        params: [id],
        query: { volume: model.volumes[volume!]!.name },
        body: fuseRequest("getattr", 1n),
        type,
      });
      if (response.length !== 120) throw new Finding("volume server", response.toString("hex"));
    },
    apply: changeNothing,
  }),
});

const serveOtherFolder = onSandbox({
  name: "serve an unknown folder to",
  weight: 1,
  routes: ["POST /v1/sandboxes/{id}/folder"],
  isExclusive: true,
  plan: () => ({
    query: { path: "/www" },
    body: Buffer.alloc(1),
    type,
    refusals: (sandbox) => [isRunning(sandbox) ? "not_found" : "wrong_status"],
    apply: changeNothing,
  }),
});

export const NETWORK_OPERATIONS = [
  ...[connectAll, leave, deleteNetwork, serveVolume, serveOtherFolder],
  onNetwork("pause network", 3, "POST /v1/networks/{name}/pause", changeAll("PAUSED")),
  onNetwork(
    "resume network",
    8,
    "POST /v1/networks/{name}/resume",
    changeAll("RUNNING"),
    (members, ...rest) =>
      fitsQuota(
        members.filter(({ status }) => status === "PAUSED"),
        ...rest,
      ),
  ),
  onNetwork(
    "fork network",
    6,
    "POST /v1/networks/{name}/fork",
    fork,
    (members, ...rest) =>
      members.every(({ status }) => status !== "PAUSED") &&
      fitsQuota(members.filter(isRunning), ...rest),
  ),
];
