/** A daemon that logs to a pipe whose reader is unreliable. */
import { execFileSync } from "node:child_process";
import { closeSync, constants, createReadStream, openSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { waitFor } from "../support/daemon.ts";
import {
  dir,
  endsWell,
  logMuch,
  lostLines,
  startOver,
  useLoggingDaemon,
} from "./setup/logging-daemon.ts";

useLoggingDaemon();

it("a reader that stops, disconnects and returns does not delay the daemon", async () => {
  const pipe = join(dir, "pipe");
  execFileSync("mkfifo", [pipe]);
  const idle = openSync(pipe, constants.O_RDONLY | constants.O_NONBLOCK);
  const url = await startOver(openSync(pipe, "w"));
  await logMuch(url);
  closeSync(idle);
  expect((await fetch(`${url}/v1/jobs`)).status).toBe(200);
  let text = "";
  const reader = createReadStream(pipe, "utf8").on("data", (part) => (text += String(part)));
  const line = await waitFor("the line about lost ones", () =>
    text.split("\n").find((one) => one.includes("log lines could not be written")),
  );
  const { lines } = JSON.parse(line) as { lines: number };
  expect(lines).toBe(await lostLines(url));
  await endsWell();
  reader.destroy();
});
