/**
 * A namespace whose only way out is Squid, and whose name server knows nothing. Behind Squid, every
 * name leads to the test's servers.
 */
import { createReadStream, mkdirSync, mkdtempSync, readFileSync, readdirSync } from "node:fs";
import { rmSync, statSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { buildExecutable } from "../../support/build.ts";
import type { TestDaemon } from "../../support/daemon.ts";
import { VALUE, openSecretServer, type SecretServer } from "../../support/secret-server.ts";
import { openSmallInternet } from "../../support/small-internet.ts";
import { SQUID_PASSWORD, SQUID_USER, startSquid } from "../../support/squid.ts";

export const PROXY_HOST = "10.8.0.1";
/** The first never answers, and the host refuses packets to the second. */
export const NAME_SERVERS = { silent: "10.8.0.53", closed: "127.0.0.1" };

export const toProxyUrl = (port: number, password = SQUID_PASSWORD): string =>
  `http://${SQUID_USER}:${encodeURIComponent(password)}@${PROXY_HOST}:${port}`;

/** Matches the proxy's password in each form in which it is sent. */
export const PASSWORD_FORMS = new RegExp(
  `c0mpany|${btoa(`${SQUID_USER}:${SQUID_PASSWORD}`).slice(8, 20)}`,
);

/** Serves the image of an OCI layout as `NAME:latest`, under every host name. */
export function serveImage({ handlers }: SecretServer, name: string, layout: string): void {
  const blobs = join(layout, "blobs/sha256");
  const { manifests } = JSON.parse(readFileSync(join(layout, "index.json"), "utf8")) as {
    manifests: [{ digest: string; mediaType: string }];
  };
  const [{ digest, mediaType }] = manifests;
  const serve = (path: string, hex: string, type = "application/octet-stream") =>
    handlers.set(`/v2/${name}/${path}`, (_request, response) => {
      const file = join(blobs, hex);
      response.writeHead(200, { "content-type": type, "content-length": statSync(file).size });
      createReadStream(file).pipe(response);
    });
  for (const hex of readdirSync(blobs)) serve(`blobs/sha256:${hex}`, hex);
  for (const tag of ["latest", digest]) serve(`manifests/${tag}`, digest.slice(7), mediaType);
}

export async function openCompanyNetwork(nameServer: string) {
  const dir = mkdtempSync(join(tmpdir(), "tc-company-"));
  const web = await openSecretServer();
  const plain = createServer(web.handle as never);
  const internet = await openSmallInternet({ 443: web.server, 80: plain, 8080: plain });
  const namespace = `tc-office-${process.pid}`;
  const ip = (command: string) => execa("ip", command.split(" "));
  await ip(`netns add ${namespace}`);
  await ip(`-n ${namespace} link add out type veth peer name office netns ${internet.namespace}`);
  for (const [side, device, address] of [
    [namespace, "out", "10.8.0.2"],
    [internet.namespace, "office", PROXY_HOST],
  ]) {
    await ip(`-n ${side} address add ${address}/24 dev ${device}`);
    for (const one of ["lo", device]) await ip(`-n ${side} link set ${one} up`);
  }
  await ip(`-n ${namespace} neighbour add ${NAME_SERVERS.silent} lladdr 2:0:0:0:0:1 dev out`);
  mkdirSync(`/etc/netns/${namespace}`, { recursive: true });
  writeFileSync(`/etc/netns/${namespace}/resolv.conf`, `nameserver ${nameServer}\n`);
  const squid = await startSquid(internet.namespace, web.authority.certificate);
  const close = async () => {
    await squid.stop();
    await ip(`netns delete ${namespace}`);
    rmSync(`/etc/netns/${namespace}`, { recursive: true });
    internet.close();
    rmSync(dir, { recursive: true });
  };
  return { dir, namespace, web, squid, close };
}

/** Returns all output of a command, also after a failure. */
export async function runAt(daemon: TestDaemon, line: string, ...last: string[]): Promise<string> {
  const args = [await buildExecutable(), "--data-dir", daemon.dataDir, ...line.split(" "), ...last];
  return (await execa(process.execPath, args, { input: VALUE, all: true, reject: false })).all;
}
