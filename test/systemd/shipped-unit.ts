/** The shipped unit, and whether it restarts a daemon that could not join. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import { TestDaemon } from "../support/daemon.ts";

export const shipped = join(import.meta.dirname, "../../systemd");
export const unit = join(shipped, "templatecenter.service");
/** Lines of the unit without comments and sections. */
export const settings = readFileSync(unit, "utf8")
  .split("\n")
  .filter((line) => /^\w+=/.test(line));

export async function expectFailedJoin(given: {
  token: string;
  isTriedAgain: boolean;
}): Promise<void> {
  const line = settings.find((one) => one.startsWith("RestartPreventExitStatus=")) ?? "";
  const flags = ["--join", given.token, "--p2p-listen", "/ip4/127.0.0.1/tcp/0"];
  const daemon = await TestDaemon.make("rootfs", flags);
  try {
    await daemon.start().catch(() => undefined);
    const code = String(await daemon.exited);
    expect(line.split(/[= ]/).includes(code), `${code}: ${daemon.output}`).toBe(
      !given.isTriedAgain,
    );
    await daemon.says(
      given.isTriedAgain ? "could not connect to any of the addresses" : "join token",
    );
  } finally {
    await daemon.remove();
  }
}
