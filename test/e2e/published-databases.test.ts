/** PostgreSQL and Redis must not take the clients of a published port for local clients. */
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { expect, onTestFinished, test } from "vitest";
import { DockerUser } from "../support/docker.ts";
import { scaled } from "../support/time-scale.ts";
import { LOOPBACKS, WAIT, exchange, usePortNode } from "./setup/port-node.ts";
import { loadServicesImage } from "./setup/services-image.ts";

const user = new DockerUser();
const { findPort } = usePortNode(user);
const { docker, own } = user;

const SCRIPT = readFileSync(
  new URL("../fixtures/postgres-with-password.sh", import.meta.url),
  "utf8",
);
const START = { timeout: scaled(120_000), interval: 2_000 };
const REFUSED = "password authentication failed";

/** Speaks PostgreSQL's protocol. A server that has let the client in names its `server_version`. */
function logIn(port: number, password: string, host?: string): Promise<string> {
  const toMessage = (type: string, body: string) =>
    `${type}\0\0\0${String.fromCharCode(body.length + 4)}${body}`;
  const start = toMessage("", "\0\x03\0\0user\0postgres\0\0");
  return exchange(port, start + toMessage("p", `${password}\0`) + toMessage("X", ""), host);
}

test(
  "a published PostgreSQL asks for the password, and Redis protects itself",
  { timeout: scaled(900_000) },
  async () => {
    await loadServicesImage(user);
    await docker("run -d --name db -u postgres -m 512m -p 5432 -p 6379 services sh -ec", SCRIPT);
    const [port, cache] = [await findPort("db", "5432"), await findPort("db", "6379")];
    await expect.poll(() => logIn(port, "right"), START).toContain("server_version");
    for (const host of LOOPBACKS) expect(await logIn(port, "wrong", host)).toContain(REFUSED);
    await expect.poll(() => exchange(cache, ""), WAIT).toContain("protected mode");

    // A client of port-forward stays local.
    const forward = await user.start("port-forward db :5432");
    onTestFinished(() => void forward.child.kill());
    const [line] = (await once(forward.child.stdout, "data")) as [Buffer];
    const local = Number(/:(\d+) to/.exec(String(line))![1]);
    expect(await logIn(local, "wrong")).toContain("server_version");

    // The PostgreSQL of run -p asks for the password.
    await docker("rm -f db");
    const { ports } = JSON.parse(
      await own("run -d --json -u postgres -m 512m -p 5432 services sh -ec", SCRIPT),
    );
    await expect.poll(() => logIn(ports[5432].port, "wrong"), START).toContain(REFUSED);
  },
);
