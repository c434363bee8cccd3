/** A call for processes or files of one sandbox, with everything that it needs. */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Clock, GuestAccess, Random, SandboxInfo } from "../../../domain/index.ts";
import type { CommandDefaults } from "../../control/sandboxes/guest-commands.ts";
import type { MessageStream } from "./connect.ts";
import { KnownProcesses } from "./known-processes.ts";
import { Watchers } from "./watchers.ts";
import type { CallAudit } from "./call-audit.ts";

/** Belongs to one connection to a sandbox, and is made again for the next one. */
export interface GuestState {
  readonly processes: KnownProcesses;
  readonly watchers: Watchers;
}

/** A request to one sandbox. */
export interface EnvdCall {
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  readonly sandbox: SandboxInfo;
  readonly url: URL;
  readonly audit: CallAudit;
  /** Records the sandbox's first response in its trace. May be called more than once. */
  readonly onResponse?: () => void;
}

export interface GuestCall extends EnvdCall {
  readonly access: GuestAccess;
  readonly defaults: CommandDefaults;
  readonly state: GuestState;
  readonly clock: Clock;
  readonly random: Random;
}

export interface StreamCall extends GuestCall {
  readonly stream: MessageStream;
}

/** Keeps the states as long as the connections are in use. */
export class GuestStates {
  readonly #states = new WeakMap<GuestAccess, Promise<GuestState>>();
  readonly #deps: { readonly clock: Clock; readonly random: Random };

  constructor(deps: { readonly clock: Clock; readonly random: Random }) {
    this.#deps = deps;
  }

  of(access: GuestAccess): Promise<GuestState> {
    const known = this.#states.get(access);
    if (known !== undefined) return known;
    const made = this.#make(access);
    this.#states.set(access, made);
    made.catch(() => this.#states.delete(access));
    return made;
  }

  async #make(access: GuestAccess): Promise<GuestState> {
    const processes = await KnownProcesses.of(access, this.#deps.clock);
    return { processes, watchers: new Watchers(this.#deps.random) };
  }
}
