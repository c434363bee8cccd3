/** Finds the sandboxes of all nodes that use a secret, by a variable or in the header of a rule. */
import { z } from "zod";
import {
  type SandboxFilter,
  type SandboxInfo,
  type SandboxPage,
  type SecretInfo,
  type SecretUsers,
  type StoredEgress,
  errorText,
  withoutUndefined,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { defineProtocol } from "../rpc/protocol.ts";
import { type RpcClient, createRpcClient, serveRpc } from "../rpc/rpc.ts";

const word = z.string().max(1_024);

/** Headers are encrypted in a sandbox's row, so only its node knows which secrets they name. */
export const secretUserProtocol = defineProtocol({
  id: "secret-users",
  subject: "a question about the users of a secret",
  methods: {
    list: {
      request: z.object({ project: word.optional(), name: word }),
      response: z.looseObject({ sandbox_ids: z.array(z.string()) }),
    },
  },
});

export interface SecretUserDeps extends NodeDeps<"nodeId" | "members" | "transport"> {
  readonly egress: { listHeaderSecrets(stored: StoredEgress): Promise<readonly string[]> };
  readonly listLocal: () => readonly SandboxInfo[];
  readonly findEgress: (sandboxId: string) => StoredEgress | undefined;
  readonly listCluster: (filter: SandboxFilter) => Promise<SandboxPage>;
}

const setsHeaders = ({ egress }: SandboxInfo): boolean =>
  egress?.rules?.some(({ headers }) => headers !== undefined) === true;

export class SecretUserFinder {
  readonly #deps: SecretUserDeps;
  readonly #rpc: RpcClient<typeof secretUserProtocol.methods>;

  constructor(deps: SecretUserDeps) {
    this.#deps = deps;
    this.#rpc = createRpcClient(deps, secretUserProtocol);
    serveRpc(deps.transport, secretUserProtocol, {
      list: async ({ project, name }) => ({ sandbox_ids: await this.#listOwn(project, name) }),
    });
  }

  async list({ project, name: given }: Pick<SecretInfo, "project" | "name">): Promise<SecretUsers> {
    const name = given.toLowerCase();
    const page = await this.#deps.listCluster(withoutUndefined({ cluster: true, project }));
    const sandboxes = page.items.filter((sandbox) => sandbox.project === project);
    const unanswered = [...(page.unanswered ?? [])];
    const askNode = async (node_id: string): Promise<readonly string[]> => {
      try {
        if (node_id === this.#deps.nodeId) return await this.#listOwn(project, name);
        return (await this.#rpc.call(node_id, "list", { project, name })).sandbox_ids;
      } catch (error) {
        const reason = `it did not say which headers name the secret: ${errorText(error)}`;
        unanswered.push({ node_id, reason });
        return [];
      }
    };
    const nodeIds = new Set(sandboxes.filter(setsHeaders).map(({ node_id }) => node_id));
    const inHeaders = new Set((await Promise.all([...nodeIds].map(askNode))).flat());
    const items = sandboxes.flatMap(({ sandbox_id, node_id, status, egress, ...user }) => {
      const variables = (egress?.secrets ?? [])
        .filter((use) => use.name.toLowerCase() === name)
        .flatMap(({ variable }) => variable ?? []);
      const in_header = inHeaders.has(sandbox_id);
      return variables.length > 0 || in_header
        ? withoutUndefined({ sandbox_id, name: user.name, node_id, status, variables, in_header })
        : [];
    });
    return unanswered.length === 0 ? { items } : { items, unanswered };
  }

  async #listOwn(project: string | undefined, name: string): Promise<string[]> {
    const { egress, listLocal, findEgress } = this.#deps;
    const ids: string[] = [];
    for (const sandbox of listLocal()) {
      const stored =
        sandbox.project === project && setsHeaders(sandbox) && findEgress(sandbox.sandbox_id);
      // Rules that cannot be decrypted send nothing.
      const names = stored ? await egress.listHeaderSecrets(stored).catch(() => []) : [];
      if (names.some((used) => used === name)) ids.push(sandbox.sandbox_id);
    }
    return ids;
  }
}
