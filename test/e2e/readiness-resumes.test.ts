/** A node with a cluster secret is ready only after it has resumed what its shutdown has paused. */
import { expect, it, onTestFinished } from "vitest";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { openSecretSite } from "../support/secret-site.ts";
import { cli } from "../support/web-cluster.ts";

it("at the first success of /readyz, each sandbox runs or says why it does not", async () => {
  const site = await openSecretSite(1);
  onTestFinished(() => site.remove());
  const listen = ["--p2p-listen", `/ip4/127.0.0.1/tcp/${site.ports[0]}`, "--swarm-port", "0"];
  const { daemon } = await startWebDaemon([...site.settings(1), ...listen]);
  onTestFinished(() => daemon.remove());
  await cli(daemon, "sandbox run web --count 4");
  const restart = async (flags: string[]) => {
    daemon.signal("SIGUSR2");
    await daemon.exited;
    await daemon.start({ flags });
    return daemon.items("/v1/sandboxes");
  };
  expect(await restart([])).toMatchObject(Array(4).fill({ status: "RUNNING" }));
  const refused = {
    status: "PAUSED",
    restart_error: expect.stringContaining("no memory") as unknown,
  };
  expect(await restart(["--memory-reserve", "100000000"])).toMatchObject(Array(4).fill(refused));
});
