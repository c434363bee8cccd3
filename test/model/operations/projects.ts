/** Operations on projects and their tokens. They run alone, because nodes learn them by gossip. */
import { expectRefusal } from "../client.ts";
import { awaitAgreement } from "../finding.ts";
import { NODES, PROJECTS, remove, SHORT_SLEEP_S, type Project } from "../model.ts";
import type { Operation, Runner } from "../operation.ts";
import { FROZEN_NOTE, type SuspensionReport } from "../../../src/domain/index.ts";
import { awaitSandbox } from "./sandboxes.ts";

const DELETE_PROJECT = "DELETE /v1/projects/{name}";

const changeProject: Operation = {
  name: "change project",
  weight: 8,
  routes: ["PUT /v1/projects/{name}"],
  plan({ dice, route, node }) {
    const name = dice.pick(PROJECTS);
    const project: Project = {
      maxSandboxes: dice.pick([undefined, 1, 2, 3]),
      maxMemoryMib: dice.pick([undefined, undefined, 256, 512]),
      isDurable: dice.pick([undefined, true]),
      sleepAfterS: dice.pick([undefined, undefined, undefined, SHORT_SLEEP_S]),
    };
    const body = {
      max_sandboxes: project.maxSandboxes ?? null,
      max_memory_mib: project.maxMemoryMib ?? null,
      durable: project.isDurable ?? null,
      sleep_after_s: project.sleepAfterS ?? null,
    };
    return {
      detail: `${name} ${JSON.stringify(body)}`,
      async run({ cluster, model }) {
        await cluster.api(node).send(route, { params: [name], body });
        model.projects[name] = { ...model.projects[name], ...project };
      },
    };
  },
};

/** The rules and rates leave room for all that the other operations do in guests. */
const changePolicy: Operation = {
  name: "change a project's policy",
  weight: 6,
  routes: ["PUT /v1/projects/{name}"],
  plan({ dice, route, node }) {
    const name = dice.pick(PROJECTS);
    const network = { deny_out: [dice.pick(["198.51.100.0/25", "198.51.100.128/25"])] };
    const ceilings = {
      max_disk_iops: dice.pick([50_000, 100_000]),
      max_network_bytes_per_s: 2 ** 30,
    };
    const policy = dice.pick([undefined, { network }, ceilings, { network, ...ceilings }]);
    const rules = policy && "network" in policy ? { ...network, replace: true } : null;
    const body = { max_disk_iops: null, max_network_bytes_per_s: null, ...policy, network: rules };
    return {
      detail: `${name} ${JSON.stringify(body)}`,
      async run({ cluster, model }) {
        await cluster.api(node).send(route, { params: [name], body });
        model.projects[name] = { ...model.projects[name], policy };
      },
    };
  },
};

const addAndDeleteProject: Operation = {
  name: "add and delete a project",
  weight: 2,
  routes: ["POST /v1/projects"],
  alsoSends: [DELETE_PROJECT],
  plan: ({ route, node, newKey: name }) => ({
    async run(runner) {
      const api = runner.cluster.api(node);
      await api.send(route, { body: { name } });
      runner.model.projects[name] = {};
      await runner.check();
      await api.send(DELETE_PROJECT, { params: [name] });
      remove(runner.model.projects, name);
      await expectRefusal(api.send(route, { body: { name } }), "project_name_taken");
      const { sandboxes, sources, volumes } = runner.model;
      const objects = Object.values({ ...sandboxes, ...sources, ...volumes });
      for (const owner of PROJECTS.filter((one) =>
        objects.some(({ project }) => project === one),
      )) {
        await expectRefusal(api.send(DELETE_PROJECT, { params: [owner] }), "project_in_use");
      }
    },
  }),
};

const awaitActiveTokens = ({ cluster }: Runner, count: number): Promise<void> =>
  awaitAgreement("tokens", async () => {
    const lists = await Promise.all(NODES.map((node) => cluster.api(node).list("/v1/tokens")));
    const active = lists.map((tokens) => tokens.filter(({ state }) => state === "active"));
    return active.flatMap((tokens) => (tokens.length === count ? [] : JSON.stringify(tokens)));
  });

const replaceTokens: Operation = {
  name: "replace the tokens",
  weight: 3,
  routes: ["DELETE /v1/tokens/{id}", "DELETE /v1/tokens"],
  alsoSends: ["POST /v1/tokens"],
  plan: ({ route, node }) => ({
    async run(runner) {
      const { cluster } = runner;
      for (const { id } of cluster.client.tokens.values()) {
        await cluster.api(node).send(route, { params: [id] });
      }
      await awaitActiveTokens(runner, 0);
      await cluster.issueToken(PROJECTS[0], node);
      await expectRefusal(cluster.api(node, PROJECTS[1]).get("/v1/sandboxes"), "unauthorized");
      await cluster.issueToken(PROJECTS[1], node);
      await awaitActiveTokens(runner, PROJECTS.length);
    },
  }),
};

const RESUME_PROJECT = "POST /v1/projects/{name}/resume";

/** The model stays as it is, so the next check finds whatever the two requests have changed. */
const suspendAndResume: Operation = {
  name: "suspend and resume a project",
  weight: 6,
  routes: ["POST /v1/projects/{name}/suspend"],
  alsoSends: [RESUME_PROJECT],
  plan({ dice, route, node }) {
    const [name, other, isKilled] = [dice.pick(PROJECTS), dice.pick(NODES), dice.below(3) === 0];
    return {
      detail: `${name}${isKilled ? `, killing ${other}` : ""}`,
      async run({ cluster, model }) {
        const confirm = (sent: string) =>
          awaitAgreement(sent, async () => {
            const { nodes } = await cluster
              .api(node)
              .send<SuspensionReport>(sent, { params: [name], body: {} });
            return nodes.flatMap((one) => (one.confirmed ? [] : JSON.stringify(one)));
          });
        await cluster.api(node).send(route, { params: [name], body: { timeout_s: 0 } });
        if (isKilled) {
          await cluster.daemon(other).kill();
          await cluster.restart(other);
        }
        await confirm(route);
        await expectRefusal(cluster.api(other, name).get("/v1/sandboxes"), "project_suspended");
        for (const sandbox of Object.values(model.sandboxes).filter(
          ({ project }) => project === name,
        ))
          await awaitSandbox(
            cluster.api(other),
            sandbox,
            "suspension",
            ({ status, note }) => status !== "RUNNING" || note === FROZEN_NOTE,
          );
        await confirm(RESUME_PROJECT);
      },
    };
  },
};

export const PROJECT_OPERATIONS = [
  changeProject,
  changePolicy,
  addAndDeleteProject,
  replaceTokens,
  suspendAndResume,
];
