/** Sends the users' requests, counts the responses, and says what each one promises. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Row } from "../support/daemon.ts";
import type { Dice } from "../support/dice.ts";
import type { Fleet, Host } from "./fleet.ts";
import type { Outcome } from "./ledger.ts";

/** Requests in progress per node. A node that hangs must not keep users from the others. */
const AT_ONCE = 3;
/** Errors that promise that nothing was changed. */
const NO_EFFECT_ERRORS = /_in_use$|_not_found$|^template_has_no_ready_replica$|^ECONNREFUSED$/;

export interface Reply {
  readonly outcome: Outcome;
  readonly body: Row;
}

export type Operations = readonly (readonly [weight: number, (host: Host) => Promise<unknown>])[];

export class Requests {
  /** Responses by operation and result. */
  readonly responses: Record<string, Record<string, number>> = {};
  /** Requests without a response so far. */
  readonly waiting = new Set<{ readonly host: Host; readonly what: string }>();
  readonly #fleet: Fleet;
  readonly #dice: Dice;
  readonly #say: (line: string) => void;

  constructor(fleet: Fleet, dice: Dice, say: (line: string) => void) {
    this.#fleet = fleet;
    this.#dice = dice;
    this.#say = say;
  }

  anyHost = (): Host => this.#dice.pick(this.#fleet.hosts) as Host;

  /** Begins operations until the signal. Resolves when all have their responses. */
  async repeat(operations: Operations, paceMs: number, signal: AbortSignal): Promise<void> {
    const all = operations.flatMap(([weight, one]) => Array.from({ length: weight }, () => one));
    const begun: unknown[] = [];
    while (!signal.aborted) {
      const host = this.anyHost();
      const open = [...this.waiting].filter((one) => one.host === host).length;
      if (open < AT_ONCE) begun.push(this.#dice.pick(all)?.(host));
      await sleep(paceMs);
    }
    await Promise.all(begun);
  }

  /** @param request the method and the path */
  send = (name: string, host: Host, request: string, sent?: Row): Promise<Reply> => {
    const [method = "", path = ""] = request.split(" ");
    const what = `${request} ${JSON.stringify(sent ?? {})}`;
    return this.follow(name, host, what, host.daemon.request(method, path, sent));
  };

  /** Records a request that was sent in another way. */
  async follow(
    name: string,
    host: Host,
    what: string,
    response: Promise<{ readonly status: number; readonly body: Row }>,
  ): Promise<Reply> {
    const open = { host, what: `${host.name} ${what}` };
    const began = performance.now();
    this.waiting.add(open);
    const { status, body } = await response.catch((error: unknown) => {
      const { code = "no_answer" } = (error as { cause?: { code?: string } }).cause ?? {};
      const body: Row = { code };
      return { status: 599, body };
    });
    this.waiting.delete(open);
    const result = status < 300 ? "done" : String(body["code"]);
    this.count(name, result);
    const subject = body["snapshot_id"] ?? body["template_id"] ?? body["output"];
    const details = [body["detail"] ?? body["status"], subject];
    const ms = Math.round(performance.now() - began);
    this.#say(`${open.what}: ${result} in ${ms} ms ${JSON.stringify(details)}`);
    const outcome = status < 300 ? "done" : NO_EFFECT_ERRORS.test(result) ? "refused" : "unknown";
    return { outcome, body };
  }

  count(name: string, result: string): void {
    const counts = (this.responses[name] ??= {});
    counts[result] = (counts[result] ?? 0) + 1;
  }
}
