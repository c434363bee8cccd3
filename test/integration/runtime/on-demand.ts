/** Guests on a node that does not hold their root file system, beside two nodes that do. */
import { readFileSync } from "node:fs";
import { readdir, readlink } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { DiskServer, SERVER_NAME } from "../../../src/runtime/nbd/disk-server.ts";
import { findProcesses } from "../../../src/system/processes/process-id.ts";
import type { ArtifactRecord } from "../../../src/domain/index.ts";
import { buildExecutable } from "../../support/build.ts";
import { openChunkNode, type ChunkNode } from "../../support/chunks.ts";
import { waitFor } from "../../support/daemon.ts";
import { realClock } from "../../support/real-clock.ts";
import { SwarmNet } from "../../support/swarm.ts";
import type { Guests } from "./guests.ts";
import { createQueues } from "../../support/work.ts";

export class OnDemand {
  readonly net: SwarmNet;
  readonly #on: Guests;
  readonly #limitBytes: number;
  node!: ChunkNode;
  disks!: DiskServer;
  artifact!: ArtifactRecord;
  /** Names no file. */
  rootfsPath = "";

  constructor(on: Guests, limitBytes: number) {
    this.#on = on;
    this.#limitBytes = limitBytes;
    this.net = new SwarmNet(dirname(on.dataDir));
  }

  /** Gives the file to the holders `a` and `b`, and prepares it at the guests' node. */
  async start(file: string): Promise<void> {
    const bytes = readFileSync(file);
    for (const id of ["a", "b"]) {
      this.artifact = await this.net.seed(await openChunkNode(this.net, id), "art-1", bytes);
    }
    await this.openDaemon();
    const signal = AbortSignal.timeout(60_000);
    this.rootfsPath = (await this.node.chunks.prepare(this.artifact, { signal })).path;
  }

  /** Opens the chunk store and the driver, as a daemon does at its start. */
  async openDaemon(version = "1"): Promise<void> {
    const on = this.#on;
    const options = { limitBytes: this.#limitBytes };
    this.node = await openChunkNode(this.net, basename(on.dataDir), options);
    this.node.artifacts.push(this.artifact);
    const entry = join(dirname(await buildExecutable()), "../runtime/nbd/main.js");
    const deps = { source: this.node.chunks, entry, version, clock: realClock, log: on.log };
    on.disks = this.disks = new DiskServer({ ...deps, queues: createQueues(realClock) });
    this.disks.start();
    await on.openAgain();
  }

  async closeDaemon(): Promise<void> {
    await this.#on.driver.close({ keepSandboxes: true });
    await this.disks.close();
    await this.node.kill();
  }

  servers = async (): Promise<number[]> =>
    (await findProcesses([this.#on.dataDir], `${SERVER_NAME}\0`)).map(({ id }) => id.pid);

  /** Until then, the disk server still reads packs that were removed, and they keep their space. */
  async awaitClosedPacks(): Promise<void> {
    const dir = `/proc/${(await this.servers())[0]}/fd`;
    await waitFor("the disk server to close removed files", async () => {
      const links = (await readdir(dir)).map((fd) => readlink(join(dir, fd)).catch(() => ""));
      return !(await Promise.all(links)).some((path) => path.endsWith("(deleted)"));
    });
  }

  /** Kills the disk server as soon as there is one. */
  async killServer(): Promise<void> {
    for (;;) {
      const [pid] = await this.servers();
      if (pid !== undefined) return void process.kill(pid, "SIGKILL");
      await realClock.sleep(5);
    }
  }

  /** Starts a script in a sandbox. Resolves with all that it has printed. */
  async sh(sandboxId: string, script: string): Promise<string> {
    const guest = await this.#on.driver.guest(sandboxId);
    const command = { argv: ["/bin/sh", "-c", script], env: [], user: "", workingDir: "/" };
    const output = (await guest.start(command)).output();
    let text = "";
    for (let next = await output.next(); next.done !== true; next = await output.next()) {
      text += Buffer.from(next.value.bytes).toString();
    }
    return text;
  }

  /** Also checks that the disk server ends by itself. */
  async end(): Promise<void> {
    await this.#on.clear();
    await this.disks.close();
    await this.net.close();
    await waitFor("the disk server to end", async () => (await this.servers()).length === 0);
  }
}

/** Makes the guest read from its disk again. */
export const DROP_CACHES = "echo 3 >/proc/sys/vm/drop_caches";
