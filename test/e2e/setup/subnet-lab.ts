/** A namespace in which mock servers have the addresses of the guests' default range. */
import { execFileSync } from "node:child_process";
import { createServer } from "node:http";
import { expect } from "vitest";
import { buildExecutable } from "../../support/build.ts";
import { runCli, type TestDaemon } from "../../support/daemon.ts";
import { openSmallInternet } from "../../support/small-internet.ts";

export const SUBNET = "172.31.254.0/24";

/** The servers at ports 80 and 81 respond with the address that was dialled, except to `/wait`. */
export async function openSubnetLab() {
  const mock = createServer(({ url, socket }, response) => {
    if (url !== "/wait") response.end(`${String(socket.localAddress)}\n`);
  });
  const internet = await openSmallInternet({ 80: mock, 81: mock });
  const ip = (command: string) => execFileSync("ip", command.split(" "), { encoding: "utf8" });
  ip(`-n ${internet.namespace} route add local 10.0.2.0/24 dev lo`);
  return {
    namespace: internet.namespace,
    run: (command: string) => ip(`netns exec ${internet.namespace} ${command}`),
    close() {
      mock.closeAllConnections();
      internet.close();
    },
  };
}

export const tryCli = async (daemon: TestDaemon, line: string, ...last: string[]) =>
  runCli(await buildExecutable(), ["--data-dir", daemon.dataDir, ...line.split(" "), ...last]);

export async function cli(daemon: TestDaemon, line: string, ...last: string[]): Promise<string> {
  const { code, stdout, stderr } = await tryCli(daemon, line, ...last);
  expect(code, stderr).toBe(0);
  return stdout.trim();
}

export const shell = (daemon: TestDaemon, name: string, script: string): Promise<string> =>
  cli(daemon, `sandbox exec ${name} -- sh -c`, script);

/** Returns the address at which each target's server was reached, or `none`. */
export async function reach(daemon: TestDaemon, name: string, ...targets: string[]) {
  const script = targets.map((one) => `busybox timeout 30 wget -qO- http://${one}/ || echo none`);
  return (await shell(daemon, name, script.join("; "))).split("\n");
}
