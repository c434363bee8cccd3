/** The options of sandboxes with `guest.container`, and their effects inside the guests. */
import { randomUUID } from "node:crypto";
import type { SandboxInfo } from "../../src/domain/index.ts";
import type { Dice } from "../support/dice.ts";
import type { Api } from "./client.ts";
import { awaitAgreement } from "./finding.ts";
import { runScript } from "./guests.ts";
import type { Container, Sandbox } from "./model.ts";

const LINE_BYTES = 100;
const GROUP = 1234;
const FOLDER = "/www";

export const chooseContainer = (dice: Dice): Container => ({
  hasInit: dice.below(2) === 0,
  memoryBytes: (96 + dice.below(16)) * 2 ** 20,
  logBytes: 8_000 + 1_000 * dice.below(8),
});

/** The size is given, because the limit would otherwise choose it. */
export const toContainerFields = (container: Container, memoryMib: number) => ({
  memory: `${memoryMib}Mi`,
  // The checks need root, so only the group differs from the image's.
  main: { command: ["/bin/sleep", "1000000"], user: `0:${GROUP}`, working_dir: FOLDER },
  guest: {
    container: { init: container.hasInit, memory_bytes: container.memoryBytes },
    log_bytes: container.logBytes,
    // No query for an unknown name leaves the guest.
    dns: ["127.0.0.1"],
  },
});

/** Prints what `checkContainer` expects, and writes twice the log's size. */
const toScript = ({ logBytes }: Container, mark: string) => `
cat /proc/1/comm /sys/fs/cgroup/memory.max /etc/resolv.conf; busybox ip -o -4 address show eth0
echo "group $(busybox id -g) in $PWD"
printf '%${LINE_BYTES - 1}s\\n' $(busybox seq ${(2 * logBytes) / LINE_BYTES}) ${mark} > /proc/1/fd/1`;

/** @param mayBePending a kill or another operation may have come between a boot and the command */
export async function checkContainer(api: Api, sandbox: Sandbox, mayBePending: boolean) {
  const { id, key, container, address } = sandbox;
  if (container === undefined || container === "unknown") return;
  const { hasInit, memoryBytes, logBytes } = container;
  const params = [id];
  const mark = randomUUID();
  const expected = [
    `${hasInit ? "docker-init" : "sleep"}\n${memoryBytes}\n`,
    `group ${GROUP} in ${FOLDER}\n`,
    ...(address === undefined ? [] : ["nameserver 127.0.0.11\n", `inet ${address}/`]),
  ];
  await awaitAgreement("container", async () => {
    if (mayBePending && (await api.get<SandboxInfo>("/v1/sandboxes/{id}", id)).main?.pending)
      await startMain(api, id);
    const output = await runScript(api, id, toScript(container, mark));
    return expected.flatMap((text) =>
      output.includes(text) ? [] : `${key} lacks ${JSON.stringify(text)}: ${output}`,
    );
  });
  await awaitAgreement("size of the log", async () => {
    const log = await api.download("GET /v1/sandboxes/{id}/log", { params });
    return log.includes(mark) && log.length <= logBytes && log.length >= logBytes / 4
      ? []
      : [`${key} has ${log.length} of ${logBytes} bytes, and ends: ${String(log).slice(-200)}`];
  });
}

export const startMain = (api: Api, id: string) =>
  api.send("POST /v1/sandboxes/{id}/start", { params: [id], body: {} });
