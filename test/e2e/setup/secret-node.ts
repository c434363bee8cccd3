/** A daemon whose real guests may reach an HTTPS server on the host's loopback. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll } from "vitest";
import { buildExecutable } from "../../support/build.ts";
import type { TestDaemon } from "../../support/daemon.ts";
import { startWebDaemon } from "../../support/guest-daemon.ts";
import {
  openSecretServer,
  requestFromGuest,
  type SecretServer,
} from "../../support/secret-server.ts";

let dir: string;
export let web: SecretServer;
/** Requests the server from a guest, with `$API_KEY` as its authorization. */
export let keyRequest: string;
export let daemon: TestDaemon;
/** Lets the guests of another node reach the server too. */
export let memberEnv: Record<string, string>;

export const attempt = async (line: string, last: string[] = [], input = "") =>
  execa(
    process.execPath,
    [await buildExecutable(), "--data-dir", daemon.dataDir, ...line.split(" "), ...last],
    { input, all: true, reject: false },
  ).then(({ all }) => all);
export const sh = (script: string) => attempt("exec one sh -c", [script]);

/** Registers this setup's hooks in the calling test file. */
export function useSecretNode(): void {
  beforeAll(async () => {
    dir = mkdtempSync(join(tmpdir(), "tc-secrets-"));
    web = await openSecretServer();
    keyRequest = requestFromGuest(web.port, "Authorization: $API_KEY");
    writeFileSync(join(dir, "ca.pem"), web.authority.certificate);
    memberEnv = {
      TEMPLATECENTER_GUEST_NETWORK_ALLOW: `127.0.0.1:${web.port}`,
      TEMPLATECENTER_REGISTRY_CA_FILE: join(dir, "ca.pem"),
    };
    ({ daemon } = await startWebDaemon(
      ["--guest-network-allow", `127.0.0.1:${web.port}`, "--log-level", "debug"],
      { env: { TEMPLATECENTER_REGISTRY_CA_FILE: join(dir, "ca.pem") } },
    ));
  });
  afterAll(async () => {
    await daemon.remove();
    rmSync(dir, { recursive: true });
  });
}
