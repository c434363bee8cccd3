/**
 * Does the work of Ryuk, testcontainers' reaper. Clients connect by TCP and send label filters, one
 * a line. When the last client has been gone for a while, the objects with those labels are removed.
 */
import { once } from "node:events";
import { type AddressInfo, type Socket, createServer } from "node:net";
import { type Clock, errorText, labelFilter, INPUT_LIMITS } from "../../../domain/index.ts";
import type { Removable } from "./removables.ts";

const { reaperLineCharacters: MAX_LINE_LENGTH, reaperFilters: MAX_FILTERS } = INPUT_LIMITS;
/** Outlasts a restart of the daemon. */
const RETRY = { times: 20, pauseMs: 3_000 };
/** Testcontainers' libraries differ in these names. */
const SESSION_LABELS = ["org.testcontainers.sessionId", "org.testcontainers.session-id"];
export const REAPER_HOST = "127.0.0.1";

interface ReaperDeps {
  readonly clock: Clock;
  readonly list: () => Promise<Removable[]>;
  readonly warn: (text: string) => void;
  /** Must come from docker-api's private socket, never from a client of the reaper's port. */
  readonly sessionId: string | undefined;
  /** How long to wait for the first client, and for another one after the last. */
  readonly timeouts: { readonly connectionMs: number; readonly reconnectionMs: number };
}

export class Reaper {
  readonly #deps: ReaperDeps;
  readonly #server = createServer((socket) => this.#serve(socket)).unref();
  readonly #clients = new Set<Socket>();
  readonly #filters = new Map<string, ReturnType<typeof labelFilter>[]>();
  readonly #ended = new AbortController();
  /**
   * Any user of this machine can connect, so what is older than the reaper stays, except in its own
   * session: the libraries for Go and Python can create an object before their reaper.
   */
  #spared = new Set<string>();
  #timer: ReturnType<Clock["after"]> | undefined;
  readonly ended = this.#ended.signal;

  constructor(deps: ReaperDeps) {
    this.#deps = deps;
  }

  /** @returns the port on which it listens */
  async start(port: number): Promise<number> {
    const { list, sessionId, timeouts, warn } = this.#deps;
    const isOfSession = ({ labels }: Removable) =>
      sessionId !== undefined && SESSION_LABELS.some((name) => labels?.[name] === sessionId);
    this.#spared = new Set(
      (await list()).filter((removable) => !isOfSession(removable)).map(({ key }) => key),
    );
    this.ended.throwIfAborted();
    await once(this.#server.listen(port, REAPER_HOST), "listening");
    this.#server.on("error", (error) => warn(errorText(error)));
    this.#cleanUpAfter(timeouts.connectionMs);
    return (this.#server.address() as AddressInfo).port;
  }

  /** Cleans up now, unless a client still uses the objects. */
  async stop(): Promise<void> {
    if (this.#clients.size === 0 && this.#server.listening) await this.#cleanUp();
    this.kill();
  }

  kill(): void {
    this.#close();
    for (const socket of this.#clients) socket.destroy();
    this.#ended.abort();
  }

  #close(): void {
    this.#timer?.cancel();
    this.#server.close();
  }

  #serve(socket: Socket): void {
    this.#timer?.cancel();
    this.#clients.add(socket.unref().setEncoding("utf8"));
    let rest = "";
    socket.on("data", (text: string) => {
      const lines = (rest + text).split("\n");
      rest = lines.pop() ?? "";
      // A line that is too long already is refused before its end.
      if (rest.length > MAX_LINE_LENGTH) lines.push(rest);
      for (const line of lines) {
        if (line.length <= MAX_LINE_LENGTH && line.trim() === "") continue;
        const problem = this.#addFilter(line);
        if (problem !== undefined) {
          this.#deps.warn(`refused ${JSON.stringify(line.slice(0, 100))}: ${problem}`);
          return void socket.destroy();
        }
        socket.write("ACK\n");
      }
      if (socket.writableNeedDrain) socket.destroy();
    });
    socket
      .on("error", () => undefined)
      .once("close", () => {
        this.#clients.delete(socket);
        if (this.#clients.size === 0 && this.#server.listening)
          this.#cleanUpAfter(this.#deps.timeouts.reconnectionMs);
      });
  }

  /** @returns the reason for a refusal */
  #addFilter(line: string): string | undefined {
    if (line.length > MAX_LINE_LENGTH)
      return `a line has more than the limit of ${MAX_LINE_LENGTH} characters`;
    if (this.#filters.size >= MAX_FILTERS && !this.#filters.has(line))
      return `the reaper has reached the limit of ${MAX_FILTERS} filters`;
    const terms = [...new URLSearchParams(line.trim())];
    const isValid =
      terms.length > 0 && terms.every(([name, value]) => name === "label" && /^[^=]+=/.test(value));
    if (!isValid) return "expected label=NAME=VALUE";
    this.#filters.set(
      line,
      terms.map(([, value]) => labelFilter(value)),
    );
    return undefined;
  }

  #cleanUpAfter(ms: number): void {
    this.#timer = this.#deps.clock.after(ms, () => void this.#cleanUp());
  }

  async #cleanUp(): Promise<void> {
    const { clock, list, warn } = this.#deps;
    this.#close();
    const filters = [...this.#filters.values()];
    const isDue = ({ key, labels }: Removable) =>
      !this.#spared.has(key) && filters.some((tests) => tests.every((fits) => fits(labels)));
    let due: Set<Removable> | undefined;
    for (let left = RETRY.times; ; left--) {
      const report =
        (what: string) =>
        (error: unknown): undefined => {
          if (left === 0) warn(`cannot ${what}: ${errorText(error)}`);
        };
      due ??= await list().then((all) => new Set(all.filter(isDue)), report("list the objects"));
      // The next reaper may get the same labels, so it must not start before the list is made.
      if (due !== undefined || left === 0) this.#ended.abort();
      for (const removable of due ?? [])
        await removable
          .remove()
          .then(() => due?.delete(removable), report(`remove ${removable.key}`));
      if (due?.size === 0 || left === 0) return;
      await clock.sleep(RETRY.pauseMs);
    }
  }
}
