import { once } from "node:events";
import { request } from "node:http";
import { expect, it, onTestFinished } from "vitest";
import { TestDaemon } from "../support/daemon.ts";

it("closes the connection of a client that stops sending its upload", async () => {
  const daemon = await TestDaemon.make("rootfs", ["--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
  onTestFinished(() => daemon.remove());
  await daemon.start();
  const headers = { "content-type": "application/x-tar", "content-length": 1_000 };
  const upload = request(`${daemon.url}/v1/uploads/${"0".repeat(64)}`, { method: "PUT", headers });
  upload.write("only a part");
  await expect(once(upload, "response")).rejects.toMatchObject({ code: "ECONNRESET" });
});
