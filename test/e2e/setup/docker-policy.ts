/** A `docker-api` whose project has two secrets for an HTTPS server on the host's loopback. */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach } from "vitest";
import type { TestDaemon } from "../../support/daemon.ts";
import { BOX, DockerUser } from "../../support/docker.ts";
import { startWebDaemon } from "../../support/guest-daemon.ts";
import { openSecretServer, requestFromGuest } from "../../support/secret-server.ts";

export const VALUES = { OPEN: "sk-open-4f9a1c7e2b8d", OTHER: "sk-other-0c3d5e7f9a1b" };

/** Registers this setup's hooks in the calling test file. */
export async function usePolicyNode() {
  const user = new DockerUser();
  const web = await openSecretServer();
  let daemon: TestDaemon;
  let connections = 0;
  web.server.on("connection", () => connections++);
  beforeAll(async () => {
    const authority = join(user.dir, "ca.pem");
    writeFileSync(authority, web.authority.certificate);
    // The first is the address for the proxy, and the second for guests.
    const allowed = `127.0.0.1:${web.port},10.0.2.2:${web.port}`;
    ({ daemon } = await startWebDaemon(["--guest-network-allow", allowed], {
      env: { TEMPLATECENTER_REGISTRY_CA_FILE: authority },
    }));
    await user.open(daemon);
    for (const [name, value] of Object.entries(VALUES))
      await user.call("POST", "/secrets", { name, value, hosts: [web.host] });
  });
  beforeEach(() => {
    web.seen.length = 0;
    connections = 0;
  });
  afterAll(async () => {
    await user.close();
    await daemon.remove();
  });
  /** A script that requests the path with the variable as its authorization. */
  const request = (variable: string, path: string) =>
    requestFromGuest(web.port, `Authorization: x$${variable}`, path).replaceAll("\n", ";");
  return {
    user,
    web,
    request,
    getDataDir: () => daemon.dataDir,
    /** Returns and forgets the requests that have arrived, each as its path and authorization. */
    takeSeen: () => web.seen.splice(0).map(({ url, headers }) => `${url} ${headers.authorization}`),
    /** Without the proxy, busybox shares no cipher with the server, so only its connection arrives. */
    takeConnections: () => {
      const count = connections;
      connections = 0;
      return count;
    },
    restartApi: async (...options: string[]) => {
      await user.killApi();
      await user.startApi(...options);
    },
    /** Writes `app/Dockerfile`. */
    writeDockerfile: (...lines: string[]) => {
      mkdirSync(join(user.dir, "app"), { recursive: true });
      writeFileSync(join(user.dir, "app/Dockerfile"), [`FROM ${BOX}`, ...lines].join("\n"));
    },
    /** A step that mounts the secret, prints what it has got, and sends that to the path. */
    toStep: (name: string, path: string) =>
      `RUN --mount=type=secret,id=${name},env=KEY echo "has <$KEY>"; ${request("KEY", path)}`,
  };
}
