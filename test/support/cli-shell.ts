/** Runs command lines against the Unix socket of an HTTP server over the fake service. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Command } from "commander";
import { runCli } from "../../src/cli/run.ts";
import type { CliIo } from "../../src/client/api/io.ts";
import { listen } from "../../src/daemon/http/server/server.ts";
import { httpFixture, realClock, type HttpFixture } from "./http-app.ts";
import { createPrinter } from "../../src/client/api/plain-text.ts";

export interface CliShell {
  readonly fixture: HttpFixture;
  /** The same server over TCP. */
  readonly url: string;
  /** Runs one command; a string is split at spaces. */
  run(
    line: string | readonly string[],
    stdin?: string,
    set?: {
      readonly env?: Readonly<Record<string, string>>;
      /** Both outputs go to a terminal. */
      readonly terminal?: boolean;
      /** `cubemastercli`, or the program's own name. */
      readonly calledAs?: string;
      /** Gets the program before it runs, to add the local commands. */
      readonly extend?: (program: Command, io: CliIo) => void;
    },
  ): Promise<{ code: number; out: string; err: string }>;
  close(): Promise<void>;
}

export async function openCliShell(
  over: Parameters<typeof httpFixture>[0] = {},
): Promise<CliShell> {
  const dir = await mkdtemp(join(tmpdir(), "tc-cli-"));
  const fixture = httpFixture(over);
  const { log, clock } = fixture.deps;
  const socketPath = join(dir, "templatecenter.sock");
  const server = await listen({
    app: fixture.app,
    host: "127.0.0.1",
    port: 0,
    socketPath,
    log,
    clock,
  });
  return {
    fixture,
    url: server.url,
    async run(
      line,
      stdin = "",
      { env = {}, calledAs = "templatecenter", extend, terminal = false } = {},
    ) {
      const ran = { code: -1, out: "", err: "" };
      const io: CliIo = {
        out: createPrinter((text) => (ran.out += text)),
        err: createPrinter((text) => (ran.err += text)),
        env: { TEMPLATECENTER_DATA_DIR: dir, ...env },
        isTty: terminal,
        isOutputTty: terminal,
        columns: 0,
        readStdin: async () => stdin,
        async *stdin() {
          yield Buffer.from(stdin);
        },
        write: async (bytes) => void (ran.out += Buffer.from(bytes).toString("latin1")),
        interrupted: new AbortController().signal,
        clock: realClock,
      };
      const args = typeof line === "string" ? line.split(" ") : line;
      const extraCommands = (program: Command) => extend?.(program, io);
      ran.code = await runCli(args, io, { version: "1.2.3", calledAs, extraCommands });
      return ran;
    },
    async close() {
      await server.close(0);
      await rm(dir, { recursive: true });
    },
  };
}
