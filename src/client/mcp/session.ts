/** The sandboxes and snapshots of one MCP server, which end with it. */
import {
  AppError,
  assertNoProblems,
  egressSchema,
  errorText,
  isAppError,
  parseSecretUse,
  readOwner,
  toFieldProblem,
} from "../../domain/index.ts";
import type { SandboxInfo } from "../../domain/index.ts";
import { toContainerRequest } from "../../domain/core.ts";
import { type Client, withCallOptions } from "../api/client.ts";
import type { CliIo } from "../api/io.ts";
import { listAll } from "../api/pages.ts";
import { applyPolicy, findPolicyExcess, isRestrictive, toPullRules } from "../sandboxes/policy.ts";
import { NEVER_ABORTED } from "../sandboxes/processes/remote-process.ts";
import { findRunTarget } from "../sandboxes/run-target.ts";
import { AgentCommands } from "./commands.ts";
import { AgentFiles } from "./files.ts";
import { ForwardedPorts } from "./forwarded-ports.ts";
import { type Offer, describeImages, mayWrite } from "./offer.ts";
import type { McpOptions } from "./options.ts";
import {
  MCP_LABEL,
  type ServerIdentity,
  assertMayUse,
  chooseOwner,
  createIdentity,
  mayUse,
} from "./owners.ts";
import { PendingWork } from "./pending-work.ts";
import { SharedFolders } from "./shared-folders.ts";
import { SnapshotRenewals } from "./snapshot-renewals.ts";
import { assertMayName, assertMayStart } from "./start-source.ts";
import { SandboxTimeouts } from "./timeouts.ts";
import type { ToolCall } from "./tool-call.ts";
import { Workspace } from "./workspace.ts";
import { createPrinter } from "../api/plain-text.ts";

const IMAGE_LABEL = "templatecenter.mcp.image";
/** Keeps the labels short enough for the inventory. */
const MAX_IMAGE_CHARACTERS = 512;
const BOOT_NOTE =
  "The sandbox had stopped, and was booted again. It has its disk, but none of its processes.";

interface WantedSandbox {
  readonly image?: string | undefined;
  readonly cpus?: number | undefined;
  readonly memory?: string | undefined;
  readonly env?: Record<string, string> | undefined;
  readonly secrets?: string[] | undefined;
  readonly keep?: boolean | undefined;
}

export class McpSession {
  readonly commands: AgentCommands;
  readonly files: AgentFiles;
  readonly ports: ForwardedPorts;
  readonly #io: CliIo;
  readonly #client: Client;
  /** For requests that save or start a guest, which may take minutes. */
  readonly #patientClient: Client;
  readonly #options: McpOptions;
  readonly #offer: Offer;
  readonly #identity: ServerIdentity;
  readonly #folders: SharedFolders;
  readonly #timeouts: SandboxTimeouts;
  readonly #renewals: SnapshotRenewals;
  /** The sandboxes that this server has started, by id. */
  readonly #sandboxes = new Map<string, { readonly isKept: boolean }>();
  readonly #workspaces = new Map<string, Workspace>();
  /** Those that are not kept. */
  readonly #snapshots = new Set<string>();
  /** Requests that make something, whose results the end must also delete. */
  readonly #creations = new PendingWork();

  constructor(io: CliIo, given: Client, options: McpOptions, offer: Offer) {
    // The requests that end the session follow Ctrl-C.
    const client = withCallOptions(given, { signal: NEVER_ABORTED });
    this.#io = io;
    this.#client = client;
    this.#patientClient = withCallOptions(client, { silenceMs: 0 });
    this.#options = options;
    this.#offer = offer;
    this.#identity = createIdentity(options.name);
    this.commands = new AgentCommands(io.clock, client, (id) => this.open(id));
    this.files = new AgentFiles(client);
    this.ports = new ForwardedPorts(io, client);
    this.#folders = new SharedFolders(io, client, options.folders);
    this.#timeouts = new SandboxTimeouts(io.clock, client, options);
    this.#renewals = new SnapshotRenewals(io.clock, client);
  }

  /**
   * Makes a sandbox ready for work: resumes or boots it, and serves its folders.
   * @param call learns of a boot
   * @throws AppError sandbox_not_found, forbidden
   */
  async open(idOrName: string, call?: ToolCall): Promise<Workspace> {
    const sandbox = await this.#find(idOrName);
    const { sandbox_id: id } = sandbox;
    // An earlier server of this name may have been killed.
    if (!this.#isKept(sandbox)) this.#timeouts.add(id, false);
    if (await this.#timeouts.wake(sandbox)) await this.#folders.serve(sandbox);
    if (call !== undefined && this.#timeouts.takeBoot(id))
      call.attach({ type: "text", text: BOOT_NOTE });
    const workspace =
      this.#workspaces.get(id) ??
      new Workspace(this.#io.clock, this.#client, id, this.#folders.list(sandbox));
    this.#workspaces.set(id, workspace);
    return workspace;
  }

  async list() {
    const all = await listAll(this.#client, "GET /v1/sandboxes", {
      query: { cluster: true, label: MCP_LABEL },
    });
    return all
      .filter(
        (sandbox) => mayUse(this.#identity, sandbox) && this.#findExcess(sandbox) === undefined,
      )
      .map((sandbox) => ({
        sandbox_id: sandbox.sandbox_id,
        name: sandbox.name,
        image: sandbox.labels[IMAGE_LABEL] ?? sandbox.snapshot_id ?? sandbox.template_id,
        status: sandbox.status,
        created_at: sandbox.created_at,
        forked_from: sandbox.forked_from,
        created_here: this.#sandboxes.has(sandbox.sandbox_id),
        kept: this.#isKept(sandbox),
      }));
  }

  async create(wanted: WantedSandbox, call: ToolCall): Promise<string> {
    const { image = this.#offer.defaultImage, keep: isKept = this.#options.keep === true } = wanted;
    const note = (text: string) => call.attach({ type: "text", text });
    try {
      const request = await this.#toRequest({ ...wanted, image, keep: isKept }, call);
      const snapshot = await this.#findSnapshot(request.template_id);
      // An earlier server may have left it.
      if (snapshot?.expire_after_s !== undefined)
        this.#renewals.add(snapshot.snapshot_id, snapshot.expire_after_s, false);
      call.signal.throwIfAborted();
      call.report("starting the sandbox");
      const start = (lifetime = {}) =>
        this.#patientClient.call("POST /v1/sandboxes", { body: { ...request, ...lifetime } });
      const sandbox = await this.#track(async () => {
        const started = this.#add(await (isKept ? start() : this.#timeouts.start(start)), isKept);
        await this.#prepare(started, call.signal);
        return started;
      });
      if (sandbox.warning !== undefined) note(`Warning: ${sandbox.warning}`);
      return sandbox.sandbox_id;
    } catch (error) {
      if (isAppError(error, "forbidden") && !mayWrite(this.#offer))
        note(describeImages(this.#offer));
      throw error;
    }
  }

  /** The copies are kept if their original is. */
  async fork(idOrName: string, count: number, call: ToolCall) {
    const id = await this.#openToCopy(idOrName, call);
    const followCommands = this.commands.prepareCopies(id);
    const isOriginalKept = this.#sandboxes.get(id)?.isKept;
    const { copies, errors } = await this.#track(async () => {
      const { items } = await this.#patientClient.call("POST /v1/sandboxes/{id}/fork", {
        params: { id },
        body: { count, ...this.#folders.forkFields },
      });
      return {
        copies: items.flatMap(({ sandbox }) =>
          sandbox ? this.#add(sandbox, isOriginalKept ?? this.#isKept(sandbox)) : [],
        ),
        errors: items.flatMap(({ error }) => error?.detail ?? []),
      };
    });
    // The next call for a copy reports a folder that cannot be served.
    await Promise.allSettled(
      copies.flatMap((copy) => [this.#folders.serve(copy), followCommands(copy.sandbox_id)]),
    );
    const shared = copies.slice(0, 1).flatMap(this.#folders.list);
    return {
      sandbox_ids: copies.map(({ sandbox_id }) => sandbox_id),
      errors,
      ...(shared.length > 0 && { shared_folders: shared.map(({ path }) => path) }),
    };
  }

  async snapshot(idOrName: string, call: ToolCall, keep = this.#options.keep) {
    const id = await this.#openToCopy(idOrName, call);
    const { deleteAfter } = this.#options;
    return this.#track(async () => {
      const { snapshot_id } = await this.#patientClient.call("POST /v1/sandboxes/{id}/snapshots", {
        params: { id },
        body: {
          // A later server may start the snapshot of a server that was killed.
          owner: chooseOwner(this.#identity, true),
          // For a server that is killed before it has deleted the snapshot.
          ...(!keep && { expire_after_s: deleteAfter }),
        },
      });
      if (!keep) {
        this.#snapshots.add(snapshot_id);
        this.#renewals.add(snapshot_id, deleteAfter);
      }
      return { snapshot_id };
    });
  }

  async delete(idOrName: string): Promise<void> {
    const { sandbox_id } = await this.#find(idOrName);
    // The file may be the user's.
    await this.files.finishChanges();
    await this.#delete(sandbox_id);
  }

  /** Clients kill a server within seconds, so all deletions begin at once. */
  async close(): Promise<void> {
    this.#timeouts.close();
    this.#renewals.close();
    await this.files.finishChanges();
    await Promise.allSettled([
      ...this.#deleteSandboxes(),
      ...this.#deleteSnapshots(),
      this.#creations.settled(),
    ]);
    const warn = (error: unknown) => {
      if (!isAppError(error, "sandbox_not_found") && !isAppError(error, "snapshot_not_found"))
        this.#io.err(`warning: ${errorText(error)}\n`);
    };
    // These were still being made, or were in use.
    await Promise.all(this.#deleteSandboxes().map((deletion) => deletion.catch(warn)));
    await Promise.all(this.#deleteSnapshots().map((deletion) => deletion.catch(warn)));
    await this.commands.close();
    await this.#folders.close();
  }

  async #openToCopy(idOrName: string, call: ToolCall): Promise<string> {
    const { id } = await this.open(idOrName, call);
    // The copy would keep a half-written file.
    await this.files.finishChanges();
    call.signal.throwIfAborted();
    return id;
  }

  async #findSnapshot(id: string) {
    if (!id.startsWith("snap-")) return undefined;
    const query = { include_request: true };
    return this.#client.call("GET /v1/snapshots/{id}", { params: { id }, query });
  }

  async #find(idOrName: string) {
    const params = { id: idOrName };
    const sandbox = await this.#client.call("GET /v1/sandboxes/{id}", { params });
    assertMayUse(this.#identity, sandbox, idOrName);
    let excess = this.#findExcess(sandbox);
    if (!this.#sandboxes.has(sandbox.sandbox_id) && isRestrictive(this.#options.policy)) {
      const { networks = [] } = await this.#client.call("GET /v1/sandboxes/{id}/config", {
        params,
      });
      if (networks.length > 0)
        excess ??= "is in a private network, whose members may have more rights";
    }
    if (excess !== undefined) throw new AppError("forbidden", `sandbox ${idOrName} ${excess}`);
    return sandbox;
  }

  /** Only the owner can have given one of this server's sandboxes more than the options allow. */
  #findExcess(sandbox: SandboxInfo): string | undefined {
    if (this.#sandboxes.has(sandbox.sandbox_id)) return undefined;
    if (this.#folders.hasOthers(sandbox)) return "has other folders than this server's -v";
    return findPolicyExcess(this.#options.policy, sandbox);
  }

  #isKept = (sandbox: SandboxInfo): boolean =>
    this.#sandboxes.get(sandbox.sandbox_id)?.isKept ??
    (readOwner(sandbox)?.id !== this.#identity.id || sandbox.delete_after_s === undefined);

  async #toRequest(wanted: WantedSandbox & { image: string; keep: boolean }, call: ToolCall) {
    const { image } = wanted;
    const secrets = (wanted.secrets ?? []).map(parseSecretUse);
    // The policy would advise `--secret` for a name that no secret can have.
    assertNoProblems(egressSchema.safeParse({ secrets }).error?.issues.map(toFieldProblem) ?? []);
    const size = { cpus: wanted.cpus?.toString(), memory: wanted.memory };
    const io = {
      ...this.#io,
      isTty: false,
      err: createPrinter((line) => call.report(line.trim())),
    };
    const isUsersChoice = this.#offer.named.includes(image);
    if (!isUsersChoice) assertMayName(image);
    const target = await findRunTarget({ ...io, interrupted: call.signal }, this.#client, image, {
      flags: {},
      size,
      rules: isUsersChoice ? undefined : toPullRules(this.#options.policy),
    });
    if (!isUsersChoice) await assertMayStart(this.#client, this.#identity, image, target);
    // The agent starts its own commands, and the image's command does not run.
    const { main: _main, ...fields } = toContainerRequest(target, size);
    const { guest, labels } = this.#folders.startFields;
    return applyPolicy(this.#client, this.#options.policy, {
      ...fields,
      env: wanted.env,
      egress: secrets.length > 0 ? { secrets } : undefined,
      guest,
      labels: { ...labels, [IMAGE_LABEL]: image.slice(0, MAX_IMAGE_CHARACTERS) },
      owner: chooseOwner(this.#identity, wanted.keep),
    });
  }

  #add(sandbox: SandboxInfo, isKept: boolean): SandboxInfo {
    this.#sandboxes.set(sandbox.sandbox_id, { isKept });
    if (!isKept) this.#timeouts.add(sandbox.sandbox_id);
    return sandbox;
  }

  /** Deletes the new sandbox after a failure or a cancellation: the agent does not learn its id. */
  async #prepare(sandbox: SandboxInfo, signal: AbortSignal) {
    try {
      signal.throwIfAborted();
      // The daemon may have added something from the template.
      const excess = findPolicyExcess(this.#options.policy, sandbox);
      if (excess !== undefined) throw new AppError("forbidden", `the new sandbox ${excess}`);
      await this.#folders.serve(sandbox);
      signal.throwIfAborted();
    } catch (error) {
      await this.#delete(sandbox.sandbox_id).catch(() => undefined);
      throw error;
    }
  }

  async #delete(id: string): Promise<void> {
    await this.#patientClient.call("DELETE /v1/sandboxes/{id}", { params: { id } });
    this.#sandboxes.delete(id);
    this.#workspaces.delete(id);
    this.#timeouts.remove(id);
    this.commands.release(id);
    this.ports.release(id);
    await this.#folders.release(id);
  }

  #deleteSandboxes = (): Promise<void>[] =>
    [...this.#sandboxes].flatMap(([id, { isKept }]) => (isKept ? [] : this.#delete(id)));

  #deleteSnapshots = (): Promise<void>[] =>
    [...this.#snapshots].map(async (id) => {
      await this.#patientClient.call("DELETE /v1/snapshots/{id}", { params: { id } });
      this.#snapshots.delete(id);
    });

  #track<T>(create: () => Promise<T>): Promise<T> {
    return this.#creations.add(create());
  }
}
