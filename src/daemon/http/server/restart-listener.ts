/**
 * Holds the API's port while the daemon restarts within its process. A supervisor whose liveness
 * probe finds the port closed would kill the process in the middle of a join.
 */
import { createServer, type RequestListener } from "node:http";
import { createServer as createSecureServer } from "node:https";
import { AppError, NOT_STARTED, type Clock, type Log } from "../../../domain/index.ts";
import type { Certificate } from "../../host/tls-certificate.ts";
import { problem } from "../kit/response.ts";
import { probeResponse } from "../v1/health.ts";

/** A restart that takes longer counts as hanging. */
const MAX_RESTART_MS = 10 * 60_000;

interface Address {
  readonly host: string;
  readonly port: number;
  readonly certificate: Certificate | undefined;
}

export class RestartListener {
  readonly #clock: Pick<Clock, "monotonic">;
  readonly #log: Log;
  #reason: string | undefined;
  #close: (() => Promise<void>) | undefined;

  constructor(clock: Pick<Clock, "monotonic">, log: Log) {
    this.#clock = clock;
    this.#log = log;
  }

  /** Call this before the daemon stops for a restart. */
  expect(reason: string): void {
    this.#reason = reason;
  }

  /** Does nothing unless a restart is expected. After a failure the port is closed meanwhile. */
  open({ host, port, certificate }: Address): void {
    if (this.#reason === undefined) return;
    const serve = this.#createHandler(`the daemon restarts: ${this.#reason}`);
    const server =
      certificate === undefined
        ? createServer(serve)
        : createSecureServer({ cert: certificate.cert, key: certificate.key }, serve);
    const settled = new Promise<void>((resolve) => {
      server.on("error", (err) => {
        this.#log.warn("probes get no response during the restart", { err });
        resolve();
      });
      // It must not keep the process alive after a failed restart.
      server.listen({ host, port }, resolve).unref();
    });
    // The port is free at once, and each connection ends with its response.
    this.#close = () => settled.then(() => void server.close());
  }

  async close(): Promise<void> {
    await this.#close?.();
    this.#reason = this.#close = undefined;
  }

  #createHandler(detail: string): RequestListener {
    const until = this.#clock.monotonic() + MAX_RESTART_MS;
    const respond = (target: string, accept: string): Response => {
      const [path, query] = target.split("?", 2);
      if (path !== "/healthz" && path !== "/readyz")
        return problem(
          new AppError("daemon_draining", detail, { meta: { reason: NOT_STARTED } }),
          "",
        );
      const ok = path === "/healthz" && this.#clock.monotonic() < until;
      const verbose = new URLSearchParams(query).get("verbose");
      const requested = verbose === "" ? verbose : verbose === "true" || verbose === "1";
      return probeResponse(accept, { ok, checks: [{ name: "restart", ok, detail }] }, requested);
    };
    return ({ url = "", headers }, outgoing) => {
      const response = respond(url, headers.accept ?? "");
      outgoing.writeHead(response.status, {
        ...Object.fromEntries(response.headers),
        connection: "close",
      });
      void response.text().then((text) => outgoing.end(text));
    };
  }
}
