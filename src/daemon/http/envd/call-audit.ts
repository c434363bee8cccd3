/** Writes the audit row of a request to envd's protocol. */
import type { IncomingMessage } from "node:http";
import { z } from "zod";
import { isAppError, type Random } from "../../../domain/index.ts";
import type { TokenRecipient } from "../../control/sandboxes/access/sandbox-tokens.ts";
import type { WriteAudit } from "../middleware/audit-writer.ts";
import { toHttpStatus, toRpcError } from "./errors.ts";

/** These repeat for every key or every second, within a process or watch that has its own row. */
const WITHOUT_ROW = /^\/(health|metrics)$|\/(SendInput|Update|GetWatcherEvents)$/;
const MAX_TEXT = 256;

/** Arguments of a command are left out, because they may contain secrets. */
const objectSchema = z.looseObject({
  path: z.string().optional(),
  source: z.string().optional(),
  destination: z.string().optional(),
  process: z.looseObject({ cmd: z.string().optional() }).optional(),
});

export interface CallAuditDeps {
  readonly writeAudit: WriteAudit;
  readonly random: Random;
}

export class CallAudit {
  recipient: TokenRecipient | undefined;
  readonly #deps: CallAuditDeps;
  readonly #action: string;
  readonly #about: { readonly sandboxId: string; readonly from: string };
  #object: string | undefined;
  #isDone: boolean;

  constructor(
    deps: CallAuditDeps,
    { method = "", url }: Pick<IncomingMessage, "method"> & { readonly url: URL },
    about: { readonly sandboxId: string; readonly from: string },
  ) {
    this.#deps = deps;
    this.#about = about;
    this.#action = `${method} envd${url.pathname}`.slice(0, MAX_TEXT);
    this.#object = url.searchParams.get("path") ?? undefined;
    this.#isDone = WITHOUT_ROW.test(url.pathname);
  }

  /** Takes the file or program from the request's message. */
  noteMessage(message: unknown): void {
    if (this.#isDone || this.#object !== undefined) return;
    const { path, source, destination, process } = objectSchema.safeParse(message).data ?? {};
    this.#object = path ?? source ?? destination ?? process?.cmd;
  }

  /** Only the first result counts, so that a stream has its row while it is still open. */
  record(error?: unknown): void {
    if (this.#isDone) return;
    this.#isDone = true;
    const code = error === undefined ? undefined : toRpcError(error).code;
    const { actor = "anonymous", token_id } = this.recipient ?? {};
    const isRefused = this.recipient === undefined;
    const row = {
      request_id: this.#deps.random.uuid(),
      actor,
      // A refused caller must not get a row for each path that it invents.
      action: isRefused ? "envd" : this.#action,
      subject: this.#about.sandboxId,
      result: isAppError(error) ? error.code : (code ?? "ok"),
      details: {
        from: this.#about.from,
        status: code === undefined ? 200 : toHttpStatus(code),
        ...(token_id === undefined ? {} : { token_id }),
        ...(this.#object === undefined ? {} : { object: this.#object.slice(0, MAX_TEXT) }),
      },
    };
    void this.#deps.writeAudit(row, isRefused);
  }
}
