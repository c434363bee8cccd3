/** The daemon survives all problems of its log's destination. */
import { openSync } from "node:fs";
import { it } from "vitest";
import { endsWell, logMuch, startOver, useLoggingDaemon } from "./setup/logging-daemon.ts";

useLoggingDaemon();

it("on a full disk, the daemon continues and counts the lost lines", async () => {
  const url = await startOver(openSync("/dev/full", "w"));
  await logMuch(url);
  await endsWell();
});
