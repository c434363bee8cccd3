/** Runs commands in this node's sandboxes, with the template's user, folder and environment. */
import {
  fromMainCommand,
  listServedMounts,
  toGuestSpec,
  withNodeCertificates,
  type GuestAccess,
  type GuestProcess,
  type GuestSpec,
  type SandboxRequest,
  type StartProcessRequest,
} from "../../../domain/index.ts";
import { listNodeCertificates, type NodeTrustDeps } from "../deps/node-guest.ts";
import type { Sandboxes } from "./sandboxes.ts";

/** The values that a command gets from its template and its sandbox, unless it has its own. */
export interface CommandDefaults {
  /** `KEY=VALUE` */
  readonly env: readonly string[];
  /** Blank for root. */
  readonly user: string;
  readonly workingDir: string;
}

/** Every command needs its sandbox's spec, which is replaced and never changed. */
const GUEST_SPECS = new WeakMap<SandboxRequest, GuestSpec>();

export function getGuestSpec(request: SandboxRequest): GuestSpec {
  const spec = GUEST_SPECS.get(request) ?? toGuestSpec(request);
  GUEST_SPECS.set(request, spec);
  return spec;
}

export interface AccessOptions {
  readonly resumes?: boolean;
  /** For commands and files: until a host folder is mounted, its path leads to the guest's own disk. */
  readonly awaitsMounts?: boolean;
}

interface CommandDeps extends NodeTrustDeps {
  readonly sandboxes: Sandboxes;
  readonly packets: { connect(sandboxId: string): Promise<void> };
  readonly servedMounts: { place(sandboxId: string): Promise<void> };
}

export class GuestCommands {
  readonly #deps: CommandDeps;

  constructor(deps: CommandDeps) {
    this.#deps = deps;
  }

  /** Like `Sandboxes.openGuest`. The guest may be older than the node's certificates, and gets them. */
  async open(id: string, options?: AccessOptions): Promise<GuestAccess> {
    const guest = await this.#deps.sandboxes.openGuest(id, options);
    const { spec } = this.#deps.sandboxes.read(id);
    const certificates = listNodeCertificates(this.#deps, spec);
    if (certificates.length === 0) return guest;
    const { trust } = withNodeCertificates(getGuestSpec(spec), certificates);
    // A guest that cannot take them must still run commands, and the next command tries again.
    if (trust) await guest.installTrust(trust, { onDisk: true }).catch(() => undefined);
    return guest;
  }

  /** See `SandboxGuests.access`. */
  access = async (idOrName: string, options?: AccessOptions): Promise<GuestAccess> => {
    const { sandboxes, packets, servedMounts } = this.#deps;
    const id = sandboxes.resolveId(idOrName);
    const guest = await this.open(id, options);
    // A guest that has just booted or woken lacks addresses or names. The switch retries a failure.
    await packets.connect(id).catch(() => undefined);
    await servedMounts.place(id);
    if (options?.awaitsMounts === true) await this.completeMounts(id, guest);
    return guest;
  };

  /** See `GuestLinks.completeMounts`. */
  async completeMounts(id: string, guest: GuestAccess, { awaitsReady = true } = {}): Promise<void> {
    if (this.hasServedMounts(id))
      await guest.links.completeMounts(this.listFolders(id), { awaitsReady });
  }

  hasServedMounts = (id: string): boolean =>
    this.listFolders(id).length > 0 ||
    listServedMounts(this.#deps.sandboxes.read(id).info).length > 0;

  listFolders = (id: string) => this.#deps.sandboxes.read(id).spec.guest?.folders ?? [];

  defaults = (id: string): CommandDefaults => {
    const { spec } = this.#deps.sandboxes.running(id);
    const { env, user = "", workingDir } = getGuestSpec(spec);
    return {
      env: [`HOSTNAME=${spec.guest?.hostname ?? id}`, ...env],
      user: spec.main_command?.user ?? user,
      workingDir: spec.main_command?.working_dir ?? workingDir,
    };
  };

  /** See `SandboxGuests.start`. `control/lifecycle` starts main commands. */
  start = async (
    idOrName: string,
    request: StartProcessRequest,
    attachmentKey?: string,
  ): Promise<GuestProcess> => {
    const id = this.#deps.sandboxes.resolveId(idOrName);
    const guest = await this.access(id, { awaitsMounts: true });
    return this.launch(id, guest, request, attachmentKey);
  };

  /** Waits for the host folders that a main command needs, and creates its working folder. */
  async prepareMain(id: string, guest: GuestAccess, request: StartProcessRequest): Promise<void> {
    const folders = this.listFolders(id);
    if (folders.length > 0) await guest.links.awaitFolders(folders);
    await this.completeMounts(id, guest);
    const { working_dir: folder, user = this.defaults(id).user } = request;
    if (folder?.startsWith("/") === true && folder !== "/")
      await guest.folders.make(folder, { user });
  }

  async launch(
    id: string,
    guest: GuestAccess,
    request: StartProcessRequest,
    attachmentKey?: string,
  ): Promise<GuestProcess> {
    const spec = this.defaults(id);
    const env = Object.entries(request.env ?? {}).map(([key, value]) => `${key}=${value}`);
    const { groups, container } = this.#deps.sandboxes.read(id).spec.guest ?? {};
    return guest.start({
      argv: request.command,
      env: [...spec.env, ...env],
      user: request.user ?? spec.user,
      groups,
      attachmentKey,
      workingDir: request.working_dir ?? spec.workingDir,
      ...(request.stdin === undefined ? {} : { hasInput: request.stdin }),
      ...(request.terminal === undefined ? {} : { terminal: request.terminal }),
      ...(request.main === true ? { isMain: true } : {}),
      ...(request.timeout_s === undefined ? {} : { timeoutMs: request.timeout_s * 1_000 }),
      container,
    });
  }

  /** Reports whether the guest runs a client's main command. */
  async hasMain(id: string, guest: GuestAccess): Promise<boolean> {
    if (guest.mainProcess() !== undefined) return true;
    const { info, spec } = this.#deps.sandboxes.read(id);
    if (info.main?.pending === true || spec.main_command === undefined) return false;
    // The agents of the first releases do not mark the main command.
    const stored = fromMainCommand(spec.main_command).command.join("\0");
    return (await guest.processes()).some(({ command }) => command.join("\0") === stored);
  }
}
