/**
 * The scenario `growth`: an object's creation, use and deletion read no more of the catalog beside
 * many others than beside a few. All nodes count, with the background work that the changes cause.
 */
import assert from "node:assert/strict";
import type { Catalog, Index } from "../../src/domain/index.ts";
import { simulateCases, type Case } from "./case-series.ts";
import { listClients } from "./shutdown/kinds.ts";
import { createStartScenario, type Client } from "./starts/client.ts";

/** Creates an object. @returns the function that uses and deletes it */
type Create = (name: string) => Promise<() => Promise<unknown>>;
type Kind = (client: Client) => Create | Promise<Create>;

const [FEW, MANY] = [5, 125];
/** A single pass over the added objects, on a single node, is twice as much. */
const MAX_MORE_READS = (MANY - FEW) / 2;
/** Periodic passes fall into some rounds, and messages arrive in any order, so the best counts. */
const ROUNDS = 9;
const SETTLE_MS = 1_500;
/** Keeps the collection of a deleted artifact out of the next round. */
const PAUSE_MS = 14_000;
/** Lengthens each pause, so that the rounds do not keep step with a periodic pass. */
const SHIFT_MS = 1_300;

const getState = ({ node }: Client) => node.daemon!.state;

async function createTemplate(client: Client, display_name: string, version = "1") {
  const source = { source_image_ref: `registry.sim/app:${version}`, writable_layer_size: "1Gi" };
  const { services } = client.core;
  const job = await services.templates.createFromImage(
    { ...source, display_name },
    client.context(),
  );
  await awaitJob(client, job.job_id);
  return job.template_id;
}

const awaitJob = (client: Client, id: string) =>
  client.until(id, () => getState(client).records.get("job", id)?.status === "READY");

const KINDS: Readonly<Record<string, Kind>> = {
  token: (client) => async (name) => {
    const { accessTokens, records } = getState(client);
    const { token_id } = await accessTokens.create({ name, role: "use" }, client.context());
    return async () => {
      accessTokens.used(accessTokens.find(records.get("token", token_id)!.secret_sha256)!);
      await accessTokens.revoke(name, client.context());
    };
  },
  project:
    ({ core: { services }, context }) =>
    async (name) => {
      await services.projects.create({ name }, context());
      return () => services.projects.delete(services.projects.get(name).name, context());
    },
  network:
    ({ core: { services }, context }) =>
    async (name) => {
      await services.networks.create({ name }, context());
      return async () => {
        await services.networks.pause(name, context());
        await services.networks.delete(name, context());
      };
    },
  secret:
    ({ core: { services }, context }) =>
    async (name) => {
      const request = { name, value: "value", hosts: ["api.example"] };
      const { secret_id } = await services.secrets.create(request, context());
      return async () => {
        await services.secrets.update(secret_id, { value: "other" });
        await services.secrets.delete(name);
      };
    },
  async tag(client) {
    const { tags } = client.core.services;
    const template_id = await createTemplate(client, "base");
    return async (name) => {
      await tags.promote(name, { template_id }, client.context());
      return () => tags.delete(tags.list({ stem: name }).items[0]!.name, client.context());
    };
  },
  template: (client) => async (name) => {
    const { templates } = client.core.services;
    await createTemplate(client, name);
    return () => templates.delete(templates.get(name).template_id, {}, client.context());
  },
  artifact: (client) => async (name) => {
    const id = await createTemplate(client, name, name);
    return () => client.core.services.templates.delete(id, {}, client.context());
  },
  async snapshot(client) {
    const { snapshots } = client.core.services;
    const template_id = await createTemplate(client, "base");
    const { sandbox_id } = await client.sandboxes.run(
      { template_id, node: "self" },
      client.context(),
    );
    return async (display_name) => {
      await snapshots.create(sandbox_id, { display_name }, client.context());
      return () => snapshots.delete(display_name, {}, client.context());
    };
  },
};

/** Calls `add` with the number of entries that each read of the catalog returns. */
function countReads(catalog: Catalog, add: (count: number) => void): void {
  const real = { ...catalog };
  const counted = <T>(items: T[]): T[] => (add(items.length), items);
  catalog.get = (...input) => (add(1), real.get(...input));
  catalog.list = function* (kind, options) {
    for (const entry of real.list(kind, options)) yield (add(1), entry);
  };
  catalog.index = (rule) => {
    const found = real.index(rule);
    return {
      count: (...input) => found.count(...input),
      list: (key) => counted(found.list(key)),
      listRows: (key) => counted(found.listRows(key)),
      listKeys: () => counted(found.listKeys()),
      findAfter: (...input) => (add(1), found.findAfter(...input)),
      findBefore: (...input) => (add(1), found.findBefore(...input)),
    } satisfies Index<unknown>;
  };
}

function toCase(kind: Kind): Case {
  const script = async (client: Client) => {
    let [reads, made] = [0, 0];
    for (const one of listClients(client))
      countReads(getState(one).catalog, (count) => (reads += count));
    const { nodes } = getState(client);
    await client.until(
      "the members",
      () => nodes.all().filter(({ healthy }) => healthy).length === 2,
    );
    const create = await kind(client);
    const measure = async (added: number): Promise<number> => {
      for (let left = added; left > 0; left--) await create(`n${made++}`);
      let least = Infinity;
      for (let round = 0; round < ROUNDS; round++) {
        reads = 0;
        const finish = await create(`n${made++}`);
        await client.sleep(SETTLE_MS);
        await finish();
        await client.sleep(SETTLE_MS);
        least = Math.min(least, reads);
        await client.sleep(PAUSE_MS + round * SHIFT_MS);
      }
      return least;
    };
    const [few, many] = [await measure(FEW), await measure(MANY - FEW)];
    assert.ok(few > 0, "no read was counted");
    assert.ok(
      many <= few + MAX_MORE_READS,
      `${few} reads beside ${FEW}, but ${many} beside ${MANY}`,
    );
  };
  return { title: "reads do not grow", scenario: createStartScenario(script, 2) };
}

export const simulateGrowth = (kind: string | undefined, seed: number) =>
  simulateCases(KINDS, kind, seed, (one) => [toCase(one)]);
