import { readFile } from "node:fs/promises";
import { connect, createServer } from "node:net";
import { pipeline } from "node:stream";
import { expect, onTestFinished, test } from "vitest";
import { openHosts } from "../manual/hosts.ts";
import { runPage } from "../manual/transcripts.ts";
import { PORT, startS3 } from "./server.ts";

test("the commands of the bucket's page print what the page shows", async () => {
  const s3 = await startS3();
  onTestFinished(s3.remove);
  const relay = createServer(
    (socket) => void pipeline(socket, connect(PORT, "127.0.0.1"), socket, () => undefined),
  );
  const hosts = await openHosts(1, { 80: relay });
  onTestFinished(() => hosts.close());
  const [, file = ""] = s3.flags("templatecenter", { url: "http://s3.example.com/fleet" });
  await hosts.write("/etc/templatecenter/config.toml", await readFile(file, "utf8"));
  const prepared = await hosts.run(
    "systemctl start templatecenter && templatecenter pull busybox:1.37",
  );
  expect(prepared.exitCode, prepared.output).toBe(0);
  await runPage(hosts, "docs/operate/bucket.md");
});
